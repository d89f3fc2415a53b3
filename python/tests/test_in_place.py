"""Resuming a map whose calls edit their items."""

import re
from pathlib import Path

import pytest

import sheaf
from conftest import processes, run_script, start_script, wait_until, write


@pytest.mark.parametrize("items", [sheaf.files, lambda *names: [Path(name) for name in names]])
def test_edits_in_place_are_not_repeated(items):
    def run(by, **options):
        list(sheaf.map(lambda path: Path(path).write_text(str(int(Path(path).read_text()) // by)), items("a", "b"), resume="v1", **options))
        return [Path(name).read_text() for name in "ab"]

    for name in "ab":
        write(name, "800")
    assert run(2) == run(2) == ["400", "400"]
    write("b", "80")
    with pytest.raises(sheaf.SheafError, match='(?s)out of date.*"a".*accept=True'):
        run(4)
    assert run(4, accept=True) == run(4) == ["400", "20"]


def test_edit_in_place_is_not_repeated_for_a_changed_file():
    def run(suffix, **options):
        write("suffix.txt", suffix)
        list(sheaf.map(lambda path: path.write_text(path.read_text() + Path("suffix" + ".txt").read_text()), [Path("a")], resume="v1",
                       **options))

    write("a", "a")
    run("1")
    with pytest.raises(sheaf.SheafError, match="out of date"):
        run("2")
    run("2", accept=True)
    run("2")
    assert Path("a").read_text() == "a1"


def test_unfinished_edit_is_named(capsys):
    write("a")
    for _ in range(2):
        with pytest.raises(ZeroDivisionError):
            list(sheaf.map(lambda path: Path(path).write_text("x") / 0, ["a"], resume="v1"))
    assert re.findall(r"(?m)^warning: repeating 1 item .*: (.*)", capsys.readouterr().err) == ['"a"']


def test_edit_by_the_user_runs_again(on):
    write("a", "1")
    results = sheaf.map(lambda path: Path(path).read_text(), sheaf.files("a"), resume="v1", on=on)
    wait_until(lambda: [path for path in Path("..").glob("*/.sheaf-*/results/*") if path.stat().st_size], "result")
    write("a", "22")
    assert list(results) == ["1"]
    assert list(sheaf.map(lambda path: Path(path).read_text(), sheaf.files("a"), resume="v1", on=on)) == ["22"]


def test_edit_whose_result_was_not_taken():
    """A call that has finished is kept at once, so kill -9 does not make it edit its file twice."""
    write("a")
    write("b")
    script = """
        import os, sheaf, sqlite3, glob, time
        def edit(path):
            with open(path, "a") as file:
                file.write("x")
        results = sheaf.map(edit, sheaf.files("a", "b"), resume="v1", jobs=1)
        if not os.path.exists("../killed"):
            os.mkdir("../killed")
            store = sqlite3.connect(*glob.glob(os.environ["XDG_STATE_HOME"] + "/sheaf-python/*.0"))
            while len(store.execute("SELECT 1 FROM results").fetchall()) < 2:
                time.sleep(0.01)
            os.kill(os.getpid(), 9)
        print(len(list(results)))
    """
    start_script(script).communicate()
    wait_until(lambda: not processes(), "end of the tasks")
    assert run_script(script) == "2\n"
    assert Path("a").read_text() + Path("b").read_text() == "xx"
