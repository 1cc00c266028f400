"""Every relative link, anchor and source path in the Markdown files must exist."""

import re
from collections import Counter
from pathlib import Path

from tests import ROOT

PACKAGE = ROOT / "pyraft_fast"
PATTERNS = ("*.md", "ext/*.md", "docs/**/*.md", "examples/**/*.md")
PAGES = sorted(page for pattern in PATTERNS for page in ROOT.glob(pattern))
TOP_FOLDERS = ("docs", "examples", "ext", "pyraft_fast", "tests", "tools")
FOLDERS = {*TOP_FOLDERS, *(path.parent.name for path in PACKAGE.glob("*/__init__.py"))}
# Other pages also name the reader's own files, such as old/orders.py.
ABOUT_OUR_CODE = {
    "ARCHITECTURE.md", "CONTRIBUTING.md", "design-measurements.md", "extending.md", "formats.md",
    "internals.md", "contributing/testing.md",
}  # fmt: skip

FENCE = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
CODE = re.compile(r"`[^`]+`")
LINK = re.compile(r"\]\((?![a-z]+:)([^)\s]+)\)")
HEADING = re.compile(r"^#+ (.+)", re.MULTILINE)
MODULE = re.compile(r"-m\s+((?:tests|pyraft_fast)(?:\.\w+)+)")
SOURCE = re.compile(r"\w[\w/*]*\.(?:py|pyi|pyx|pxd|pxi|lua|c|h)")


def anchors_of(page: Path) -> set[str]:
    """The anchors that GitHub gives to a page's headings. Repeated ones get -1, -2 and so on."""
    headings = HEADING.findall(FENCE.sub("", page.read_text()))
    slugs = Counter(re.sub(r"[^\w -]", "", one.lower()).replace(" ", "-") for one in headings)
    return {*slugs, *(f"{slug}-{n}" for slug, count in slugs.items() for n in range(1, count))}


def broken_links(page: Path) -> list[str]:
    broken = []
    for link in LINK.findall(CODE.sub("", FENCE.sub("", page.read_text()))):
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        if not target.exists() or (anchor and anchor not in anchors_of(target)):
            broken.append(link)
    return broken


def exists(pattern: str) -> bool:
    return any(ROOT.glob(pattern)) or any(PACKAGE.glob(pattern))


def missing_paths(page: Path) -> list[str]:
    """The paths and `python -m` modules that the page shows as code and that do not exist."""
    text = page.read_text()
    code = " ".join([*FENCE.findall(text), *CODE.findall(FENCE.sub("", text))])
    missing = []
    for word in re.findall(r"[\w./*-]+", code):
        folder, slash, _ = word.partition("/")
        is_source = any(map(page.match, ABOUT_OUR_CODE)) and SOURCE.fullmatch(word)
        if (is_source or (slash and folder in FOLDERS)) and not exists(word):
            missing.append(word)
    for module in MODULE.findall(code):
        path = module.replace(".", "/")
        if not (exists(f"{path}.py") or exists(f"{path}/__main__.py")):
            missing.append(module)
    return missing


def test_links_and_source_paths_exist() -> None:
    found = {page: broken_links(page) + missing_paths(page) for page in PAGES}
    assert not {page: wrong for page, wrong in found.items() if wrong}


def test_the_contents_link_to_every_page() -> None:
    contents = ROOT / "docs/contents.md"
    linked = {contents.parent / link for link in LINK.findall(contents.read_text())}
    assert set(ROOT.glob("docs/**/*.md")) - linked == {contents}


def test_mistakes_are_found(tmp_path: Path) -> None:
    page = tmp_path / "internals.md"
    page.write_text(
        "# What `it` does\n"
        "[a](#what-it-does) [b](gone.md) [c](internals.md#comment) `call[d](e)`\n"
        "`_raft/raft.py` `core/gone.py` `gone/raft.py` `_base/limits.py` `gone.py` `tests/gone`\n"
        "```sh\n# comment\npython -m tests.sim\npython -m tests.gone\n```\n"
    )
    assert broken_links(page) == ["gone.md", "internals.md#comment"]
    wanted = ["core/gone.py", "gone/raft.py", "gone.py", "tests/gone", "tests.gone"]
    assert missing_paths(page) == wanted
