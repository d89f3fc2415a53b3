"""Resuming a map whose calls edit their items."""

import os
from pathlib import Path

import pytest

import sheaf
from conftest import wait_until, write


@pytest.mark.parametrize("items", [sheaf.files, lambda *names: [Path(name) for name in names]])
def test_edits_in_place_are_not_repeated(items, capsys):
    def run(by):
        list(sheaf.map(lambda path: Path(path).write_text(str(int(Path(path).read_text()) // by)), items("a", "b"), resume="v1"))
        return [Path(name).read_text() for name in "ab"]

    for name in "ab":
        write(name, "800")
    assert run(2) == run(2) == ["400", "400"]
    write("b", "80")
    assert run(4) == ["400", "20"]
    assert "touch them to run them again" in capsys.readouterr().err


def test_unfinished_edit_is_named(capsys):
    write("a")
    with pytest.raises(ZeroDivisionError):
        list(sheaf.map(lambda path: Path(path).write_text("x") / 0, ["a"], resume="v1"))
    assert "unfinished items changed during the run: ['a']" in capsys.readouterr().err


def test_only_present_items_are_counted(capsys):
    for text in "1", "22", None:
        write("a", text) if text else os.remove("out")
        list(sheaf.map(lambda path: Path("out").exists() or Path("out").touch() or "out", ["a", 1], resume="v1", jobs=1))
    assert "gone run again" not in capsys.readouterr().err  # it was an earlier version of "a" that returned the name


def test_edit_by_the_user_runs_again(on):
    write("a", "1")
    results = sheaf.map(lambda path: Path(path).read_text(), sheaf.files("a"), resume="v1", on=on)
    wait_until(lambda: [path for path in Path("..").glob("*/.sheaf-*/results/*") if path.stat().st_size], "result")
    write("a", "22")
    assert list(results) == ["1"]
    assert list(sheaf.map(lambda path: Path(path).read_text(), sheaf.files("a"), resume="v1", on=on)) == ["22"]
