"""Copies the manual, which is written to be read in the repository, to where the site is built.

Zensical sees only one folder. This adds the pages at the top of the repository, makes a page of
each source file or folder that a page links to, and points the links at those pages. It also adds
the docstrings of the names that docs/api.md lists.
"""

import json
import posixpath
import re
import shutil
import sys
from pathlib import Path, PurePosixPath

ROOT = Path(__file__).resolve().parents[1]
PAGES = ROOT / "build" / "pages"
TOP_PAGES = {
    "README.md": "index.md",
    "ARCHITECTURE.md": "ARCHITECTURE.md",
    "CHANGELOG.md": "CHANGELOG.md",
    "CONTRIBUTING.md": "CONTRIBUTING.md",
    "SECURITY.md": "security-policy.md",
}
SHOWN_SUFFIXES = {".conf", ".json", ".py", ".service", ".sh", ".yaml", ".yml"}  # never a secret
LANGUAGES = {".py": "python", ".sh": "sh", ".yaml": "yaml", ".yml": "yaml"}
# Code comes first, so that something like `node[Orders](...)` is not taken for a link.
CODE_OR_LINK = re.compile(r"(?s)```.*?```|`[^`]+`|\]\((?![a-z]+:)([^)#\s]+)")
NUMBERED_ITEM = re.compile(r"(?m)^\d\. .*\n(?:\n*   .*\n)*")
SECTION = re.compile(r"(?m)^(?=## )")
# How mkdocstrings shows a name, where that differs from the options in mkdocs.yml.
OPTIONS: dict[str, dict[str, object]] = {
    "pyraft_fast.RaftNode": {
        "inherited_members": True, "merge_init_into_class": False, "show_bases": False,
        "filters": ["!^_", "^__getitem__$", "!^(fail|shutdown_from_log)$"],
    },
    "pyraft_fast.Future": {"members": ["get", "done", "add_done_callback"]},
    "pyraft_fast.Index": {
        "members": [
            "__getitem__", "values", "keys", "items", "count", "sum", "get", "page", "page_items",
        ],
    },
    "pyraft_fast.Changes": {"members": ["of"], "merge_init_into_class": False},
    "pyraft_fast.worker.waiting.Wait": {"members": False},
    "pyraft_fast.testing.Cluster": {
        "members": [
            "__getitem__", "command", "later", "handlers", "node", "now", "replace", "pass_time",
            "change_leader", "cut", "restart", "upgrade", "send", "plan", "check", "close",
        ],
    },
}  # fmt: skip


def main() -> str | None:
    """Write every page with links that stay inside the site. Return what is wrong, if anything."""
    shutil.rmtree(PAGES, ignore_errors=True)
    shutil.copytree(ROOT / "docs", PAGES, ignore=shutil.ignore_patterns("*.md"))
    waiting = [*TOP_PAGES, *(str(page.relative_to(ROOT)) for page in ROOT.glob("docs/**/*.md"))]
    navigation = re.findall(r"(?m) (\S+\.md)$", (ROOT / "mkdocs.yml").read_text())
    if differing := {*map(_address, waiting)} ^ {*navigation}:
        return f"the pages and `nav` in mkdocs.yml differ in {', '.join(sorted(differing))}"
    while waiting:
        path = waiting.pop()
        if not (ROOT / path).exists():  # Zensical checks only the links to pages
            return f"a page links to {path}, which does not exist"
        if not (page := PAGES / _address(path)).exists():
            page.parent.mkdir(parents=True, exist_ok=True)
            page.write_text(_relink(_markdown(path), path, waiting))
    return None


def public_names(reference: str) -> list[str]:
    """The dotted names in the first column of the tables in docs/api.md, or in a section of it."""
    return [
        f"{package[1]}.{name}"
        for section in SECTION.split(reference)
        if (package := re.search(r"Import these from `(.+?)`", section))
        for cell in re.findall(r"(?m)^\| (`.+?) \|", section)
        for name in re.findall(r"`@?([\w.]+)[^`]*`", cell)
    ]


def _with_docstrings(section: str) -> str:
    """A section of docs/api.md, followed by a directive of mkdocstrings for each of its names."""
    for name in public_names(section):
        options = f"    options: {json.dumps(OPTIONS[name])}\n" if name in OPTIONS else ""
        section += f"::: {name}\n{options}\n"
    return section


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
        if found[1] is None:  # GitHub's tables need `a\|b`, but Zensical would show the backslash
            return found[0].replace("\\|", "|")
        target = posixpath.normpath(posixpath.join(posixpath.dirname(path), found[1]))
        targets.append(target)
        return "](" + posixpath.relpath(_address(target), posixpath.dirname(_address(path)))

    return CODE_OR_LINK.sub(replace, text)


def _markdown(path: str) -> str:
    """The text of a page. A folder or its README also shows the files in that folder."""
    file = ROOT / path
    if not _address(path).startswith("source/"):
        # GitHub continues a numbered item after three spaces, but Zensical needs four.
        text = file.read_text()
        if path == "docs/api.md":
            text = "".join(map(_with_docstrings, SECTION.split(text)))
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


if __name__ == "__main__":
    sys.exit(main())
