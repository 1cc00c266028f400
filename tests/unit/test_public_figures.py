"""The texts of errors are replaced whole. The e2e test of the page's privacy provokes real ones."""

from pyraft_fast._output.public_figures import public_figures


def test_only_the_names_of_machines_remain_of_failed_migrations_and_slot_moves() -> None:
    info = {
        "machines": [{"name": "people"}, {"name": "orders"}],
        "migrations_failed": "people: item 'MARKED'; MARKED: is no number",
        "moves": [{"state": "failed", "message": "key 'MARKED' is too large"}, {"message": ""}],
    }
    figures = public_figures(info)
    assert "MARKED" not in str(figures)
    assert figures["migrations_failed"].startswith("a migration has failed (people);")
    assert [bool(move["message"]) for move in figures["moves"]] == [True, False]
