"""What is derived from a command's spec, and the page that lists the commands."""

import textwrap
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyraft_fast import RaftNode
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.signed_names import with_signature
from pyraft_fast._commands.spec import SPECS, CommandSpec
from pyraft_fast._commands.syntax import NO_KEYS, UNLIMITED, Keys, keys_of, limits_of
from pyraft_fast._server.clients.features import (
    connection_commands,  # the last module with commands
)
from pyraft_fast.ready import Queue
from tests import ROOT
from tests.unit.commands.fake_node import FakeNode
from tests.unit.server.dispatch_table_of import dispatch_table_of

PAGE = ROOT / "docs" / "commands.md"
# Users never send these themselves, and need their names only for ACL rules.
PROTOCOL = (
    "raft.as", "raft.as_ro", "raft.backup", "raft.clock", "raft.end", "raft.entries", "raft.evict",
    "raft.link", "raft.once", "raft.purge",
)  # fmt: skip
ONE = Keys(1, 1, 1)
OUR_OWN = {
    "add_node", "checkpoint", "client consistency", "cluster ungroup", "del_node", "getdump",
    "getlog",
}  # fmt: skip


@pytest.mark.parametrize(
    ("syntax", "limits", "keys"),
    [
        ("", (1, 1), NO_KEYS),
        ("pattern", (2, 2), NO_KEYS),
        ("key", (2, 2), ONE),
        ("key [count]", (2, UNLIMITED), ONE),
        ("key member ...", (3, UNLIMITED), ONE),
        ("key <BEFORE|AFTER> pivot element", (5, 5), ONE),
        ("key ...", (2, UNLIMITED), Keys(1, -1, 1)),
        ("key ... timeout", (3, UNLIMITED), Keys(1, -2, 1)),
        ("destination key ...", (3, UNLIMITED), Keys(1, -1, 1)),
        ("source destination", (3, 3), Keys(1, 2, 1)),
        ("<ENCODING|HELP> [key]", (2, UNLIMITED), Keys(2, 2, 1)),
        ("destination numkeys key ...", (4, UNLIMITED), Keys(1, 1, 1, count_at=2)),
        ("timeout numkeys key ... <MIN|MAX> [COUNT count]", (5, UNLIMITED), Keys(count_at=2)),
    ],
)
def test_a_syntax_says_how_many_words_there_are_and_which_are_keys(
    syntax: str, limits: tuple[int, int], keys: Keys
) -> None:
    assert limits_of(syntax) == limits
    assert keys_of(syntax) == keys


def test_each_command_of_a_node_has_its_spec(node: FakeNode) -> None:
    named = {name: node.worker.get_handler(name) for name in node.worker.names()}
    assert {name: SPECS[name].entry for name in named} == named
    assert set(SPECS) == set(named) | set(connection_commands.COMMANDS)


def test_docs_describe_subcommands(node: FakeNode) -> None:
    get = node.run("command", "docs", "config")["config"]["subcommands"]["config|get"]
    assert get == node.run("command", "docs", "config|get")["config|get"]
    assert (get["summary"], get["arguments"][0]["name"]) == ("Returns settings.", "parameter")
    assert node.run("command", "info", "client|setname")[0][:2] == ["client|setname", 3]


def test_source_does_not_depend_on_a_handlers_module(node: FakeNode) -> None:
    def handler(node: object, words: object) -> None:
        """Replaces GET."""

    handler.__module__ = "pyraft_fast._commands.data.strings"
    table = node.worker.table
    node.worker.handler.update(get=[handler, "r", 1, 1], fetch=SPECS["get"].entry)
    replaced, alias = table.resolve("get"), table.resolve("fetch")
    assert (replaced.source, replaced.keys, replaced.docs.summary) == (
        Source.HANDLER,
        ONE,
        "Replaces GET.",
    )
    assert replaced.categories == SPECS["get"].categories | {"custom"}
    assert (alias.source, alias.alias_of, alias.is_built_in) == (Source.BUILT_IN, "get", False)
    assert table.resolve("set") is SPECS["set"]


def test_replacing_handler_inherits_only_docs_and_permissions(node: FakeNode) -> None:
    node.worker.handler["lpop"] = [lambda node, words: None, "we", 1, 2]
    replaced, ours = node.worker.table.resolve("lpop"), SPECS["lpop"]
    assert (replaced.docs, replaced.accesses) == (ours.docs, ("RW",))
    assert ours.no_op.answer and ours.grouping.repeatable and not ours.admission.grows
    assert replaced.admission.grows and not (replaced.no_op.answer or replaced.grouping.repeatable)


def test_wrapped_commands_keep_the_one_spec(tmp_path: Path) -> None:
    rows = dispatch_table_of(RaftNode("1", "127.0.0.1:5010", folder=tmp_path))
    signed = rows.find_logged(0, with_signature(["set"], "shop ~shop:*")[0])
    for command in (signed, rows.find("wait"), rows.find("acl")):
        assert command.spec is SPECS[command.name]
        assert command.function is not command.spec.function


def test_ready_made_machine_ignores_the_selected_database(tmp_path: Path) -> None:
    """Its writes touch database 0, so that is where its clients must wait."""
    rows = dispatch_table_of(RaftNode("1", "127.0.0.1:5010", folder=tmp_path, machines=[Queue]))
    waiting, length = rows.find("queue.waiting", -1), rows.find("llen", -1)
    assert (waiting.spec.source, waiting.target) == (Source.MACHINE, 0)
    assert (length.spec.source, length.target) == (Source.BUILT_IN, -1)


def is_our_own(name: str, command: CommandSpec) -> bool:
    """Whether readers cannot look the command up in the manual of Redis or Valkey."""
    return name.startswith("raft") or command.docs.group == "tree" or name in OUR_OWN


def listed_commands() -> Iterator[tuple[str, str, CommandSpec]]:
    """Yield each command's group, name and spec. Subcommands stand for their command."""
    for name, command in sorted(SPECS.items()):
        if name == "raft.shutdown":
            continue
        parts = {f"{name} {word}": one for word, one in command.subcommands.items()}
        for full_name, one in sorted((parts or {name: command}).items()):
            if not full_name.endswith(" help") and not one.docs.summary.startswith("Refused"):
                yield command.docs.group, full_name, one


def page_as_it_should_be() -> str:
    """The page, with the names of Redis' commands and a table of our own."""
    own = ["| command | what it does | kind |", "| --- | --- | --- |"]
    groups = defaultdict(lambda: defaultdict(list))
    for group, name, command in listed_commands():
        kind = "local" if command.local else command.kind
        if name in PROTOCOL:
            continue
        if is_our_own(name, command):
            cell = f"{name.upper()} {command.docs.syntax}".rstrip().replace("|", "\\|")
            own.append(f"| `{cell}` | {command.docs.summary} | {kind} |")
        else:
            groups[group][kind].append(name.upper())

    lines = [PAGE.read_text().partition("\n## Commands of Redis")[0], "## Commands of Redis"]
    for group, kinds in sorted(groups.items()):
        lines += ["", f"### {group}", ""]
        for kind, names in sorted(kinds.items()):
            # A stand-in for the space keeps a subcommand on one line with its command.
            listing = ", ".join(f"`{name}`".replace(" ", "~") for name in names)
            item = textwrap.fill(
                f"- {kind.capitalize()}: {listing}",
                130,
                subsequent_indent="  ",
                break_on_hyphens=False,
            )
            lines.append(item.replace("~", " "))
    names = ", ".join(f"`{name.upper()}`" for name in PROTOCOL)
    protocol = textwrap.fill(f"Nodes, tools and our client also use {names}.", 130)
    return "\n".join([*lines, "", "## Our own commands", "", *own, "", protocol, ""])


def test_the_reference_lists_all_commands() -> None:
    """If this fails, run `python -m tests.unit.commands.test_spec`."""
    assert PAGE.read_text() == page_as_it_should_be()


if __name__ == "__main__":
    PAGE.write_text(page_as_it_should_be())
