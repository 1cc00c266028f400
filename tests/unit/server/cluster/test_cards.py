"""The notes with a member's release, page, lags and times."""

from pyraft_fast._base.limits import NAME_LENGTH_MAX, NOTE_BYTES_MAX
from pyraft_fast._base.serialization import packb
from pyraft_fast._ipc.notes import NoteKind
from pyraft_fast._server.cluster.cards import FRESH_SECONDS, WRITES_MAX, Cards
from pyraft_fast._server.dispatch.command_stats import Times


class Member:
    """A node's `Cards`, with its clock and the notes that it has sent."""

    def __init__(self, http: str = "") -> None:
        self.now = 0.0
        self.sent: list[bytes] = []
        self.times: dict[str, Times] = {}
        self.cards = Cards(
            http, True, self.times, lambda _, note: self.sent.append(note), self.time
        )

    def time(self) -> float:
        return self.now


def test_a_node_without_a_page_sends_cards_only_to_a_cluster_with_one() -> None:
    plain, paged = Member(), Member("db1:8010")
    plain.cards.second_passed([{"nid": "1"}])
    assert plain.sent == []
    paged.cards.second_passed([{"nid": "2", "lag": 7}])
    plain.cards.receive("1", paged.sent[0])
    plain.cards.second_passed([{"nid": "1"}])
    assert len(plain.sent) == 1
    assert plain.cards.known([])["1"].lags == {"2": 7}


def test_a_card_tells_whether_the_page_has_tls() -> None:
    member = Member("db1:8010")
    member.cards.second_passed([{"nid": "2"}])
    member.cards.receive("2", member.sent[0])
    member.cards.receive("3", packb([*NoteKind.CARD, "0.12.0", "db3:8010", {}, {}]))
    assert [card.has_tls for card in member.cards.known([]).values()] == [True, False]


def test_an_old_card_counts_only_while_its_member_is_down() -> None:
    member = Member()
    member.cards.receive(
        "2", packb([*NoteKind.CARD, "0.99", "db2:8010", {}, {}, False, "a later field"])
    )
    member.now += FRESH_SECONDS
    assert member.cards.known([]) == {}
    assert member.cards.known(["2"])["2"].release == "0.99"
    member.cards.second_passed([])
    assert member.cards.known(["2"]) == {}


def test_a_card_has_the_most_frequent_writes_and_fits_into_a_note() -> None:
    member = Member("db1:8010")
    names = [f"{number:0{NAME_LENGTH_MAX}}" for number in range(3 * WRITES_MAX)]
    for calls, name in enumerate(names, 1):
        member.times[name] = Times()
        member.times[name].add(1000, calls)
    member.cards.second_passed([{"nid": "2"}])
    assert len(member.sent[0]) < NOTE_BYTES_MAX
    member.cards.receive("2", member.sent[0])
    assert {*member.cards.known([])["2"].write_times_ns} == {*names[-WRITES_MAX:]}
