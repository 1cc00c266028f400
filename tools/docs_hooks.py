"""MkDocs hooks that let the site use pages which were written to be read in the repository.

MkDocs sees only docs/. These hooks add the pages at the top of the repository, make a page of each
source file or folder that a page links to, and point the links at those pages.
"""

from __future__ import annotations

import gc
import posixpath
import re
from pathlib import Path, PurePosixPath

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel

ROOT = Path(__file__).resolve().parents[1]
TOP_PAGES = {
    "README.md": "index.md",
    "ARCHITECTURE.md": "ARCHITECTURE.md",
    "CHANGELOG.md": "CHANGELOG.md",
    "CONTRIBUTING.md": "CONTRIBUTING.md",
}
SHOWN_SUFFIXES = {".conf", ".json", ".py", ".service", ".sh", ".yaml", ".yml"}  # never a secret
LANGUAGES = {".py": "python", ".sh": "sh", ".yaml": "yaml", ".yml": "yaml"}
# Code comes first, so that something like `node[Orders](...)` is not taken for a link.
CODE_OR_LINK = re.compile(r"(?s)```.*?```|`[^`]+`|\]\((?![a-z]+:)([^)#\s]+)")
NUMBERED_ITEM = re.compile(r"(?m)^\d\. .*\n(?:\n*   .*\n)*")


def on_startup(command: str, dirty: bool) -> None:
    """A single build is short, and keeps most of its objects to the end."""
    if command == "build":
        gc.disable()


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Replace every page by one whose links stay inside the site."""
    waiting = [*TOP_PAGES]
    for file in files.documentation_pages():
        waiting.append(f"docs/{file.src_uri}")
        files.remove(file)
    while waiting:
        path = waiting.pop()
        address = _address(path)
        # A link to a missing file gets no page, so that MkDocs reports it.
        if not files.get_file_from_path(address) and (ROOT / path).exists():
            text = _relink(_markdown(path), path, waiting)
            is_source = address.startswith("source/")
            level = InclusionLevel.NOT_IN_NAV if is_source else InclusionLevel.INCLUDED
            files.append(File.generated(config, address, content=text, inclusion=level))
    return files


def _address(path: str) -> str:
    """Where a path of the repository is in the site."""
    if path.startswith("docs/"):
        return path.removeprefix("docs/")
    return TOP_PAGES.get(path) or f"source/{PurePosixPath(path).with_suffix('.md')}"


def _relink(text: str, path: str, targets: list[str]) -> str:
    """Return the page with links for the site, and add the linked paths to `targets`."""

    def replace(found: re.Match[str]) -> str:
        if found[0].startswith("```"):
            return found[0]
        if found[1] is None:  # GitHub's tables need `a\|b`, but MkDocs would show the backslash
            return found[0].replace("\\|", "|")
        target = posixpath.normpath(posixpath.join(posixpath.dirname(path), found[1]))
        targets.append(target)
        return "](" + posixpath.relpath(_address(target), posixpath.dirname(_address(path)))

    return CODE_OR_LINK.sub(replace, text)


def _markdown(path: str) -> str:
    """The text of a page. A folder or its README also shows the files in that folder."""
    file = ROOT / path
    if not _address(path).startswith("source/"):
        # GitHub continues a numbered item after three spaces, but MkDocs needs four.
        text = file.read_text()
        return NUMBERED_ITEM.sub(lambda item: item[0].replace("\n   ", "\n    ") + "\n", text)
    hidden = "---\nsearch:\n  exclude: true\n---\n"
    if file.is_dir():
        return f"{hidden}# `{path}`\n{_listings(file)}"
    if file.suffix == ".md":
        return hidden + file.read_text() + _listings(file.parent)
    return f"{hidden}# `{path}`\n{_listing(file)}"


def _listings(folder: Path) -> str:
    found = sorted(file for file in folder.rglob("*") if file.suffix in SHOWN_SUFFIXES)
    return "".join(f"\n## `{file.relative_to(folder)}`\n{_listing(file)}" for file in found)


def _listing(file: Path) -> str:
    return f"\n```{LANGUAGES.get(file.suffix, 'text')}\n{file.read_text()}```\n"
