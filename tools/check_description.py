"""Renders an sdist's description as PyPI does, and checks its links and pictures.

Usage: python tools/check_description.py SDIST. It fetches nothing: a link into the repository must
name a file of the sdist.
"""

import email
import re
import sys
import tarfile

from readme_renderer.markdown import render

NO_ADDRESS = (
    "warning: do not upload yet. The package's page would lack the README's links and picture. Set "
    "`Repository` in pyproject.toml, and build again."
)


def main(sdist: str) -> str | None:
    """Return what is wrong, if anything."""
    with tarfile.open(sdist) as archive:
        files = {name.partition("/")[2]: name for name in archive.getnames()}
        metadata = email.message_from_string(archive.extractfile(files["PKG-INFO"]).read().decode())
    page = render(metadata.get_payload())
    if page is None:
        return "the description does not render"
    urls = dict(line.split(", ") for line in metadata.get_all("Project-URL", []))
    address = urls.get("Repository", "").rstrip("/")
    for target in re.findall(r'(?:href|src)="([^"#]+)', page):
        if not re.match(r"https?://", target):
            return f"the link to {target} would lead nowhere on PyPI"
        if address and target.startswith(f"{address}/"):
            path = target.partition("/HEAD/")[2].rstrip("/")
            if path not in files:
                return f"the README links to {path}, which is not in the sdist"
    if not address:
        print(NO_ADDRESS)
    elif f'<img src="{address}/raw/' not in page:
        return "the description has lost its picture"
    return None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
