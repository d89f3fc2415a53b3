"""A resumed map equals a fresh one, and runs only what it has to."""

import contextlib
import errno
import os
import sqlite3
import subprocess
import sys
import tempfile
import types
from pathlib import Path

import pytest

import sheaf
from conftest import resumer, write


def test_earlier_version_runs_again():
    for text in "232":
        list(sheaf.map(lambda x: Path("out").write_text(text), [0], resume="v1"))
        assert Path("out").read_text() == text


def test_value_of_a_named_variable(monkeypatch):
    for value in "12":
        monkeypatch.setenv("V", value)
        assert list(sheaf.map(lambda x: os.getenv("V"), [0], resume="v1", env=["V"])) == [value]


def test_outputs_are_compared(on):
    def work(name):
        os.makedirs("out/directory", exist_ok=True)
        Path("out", name).write_text("whole")
        return os.path.join("out", name.partition("/")[0]), os.urandom(8)

    names = ["file", "directory/file", "intact"]
    first = list(sheaf.map(work, names, resume="v1", on=on))
    for name in names[:2]:
        write("out/" + name)
    second = list(sheaf.map(work, names, resume="v1", on=on))
    assert [Path("out", name).read_text() for name in names] == ["whole"] * 3 and second[2] == first[2]


@pytest.mark.parametrize("trace", [True, False])
def test_names_in_items(trace, monkeypatch, work):
    """The calls read nothing. An item that is a path is always compared, and the paths within one only without a trace."""
    monkeypatch.setenv("HOME", str(work))
    paths, holders = ["data/a", Path("data/a")], ["data", "~/data/a", Path("~/data/a"), b"data/a", {"data": "data"}, {"data/a": 1}]
    items = paths + holders + [{"data": 1}, types.SimpleNamespace(data=1), "/", ("a", ".")]
    results = []
    for text in "1", "22":
        write("data/a", text)
        results.append(list(sheaf.map(lambda x: os.urandom(8), items, resume="v1", trace=trace)))
    assert [item for item, old, new in zip(items, *results) if old != new] == paths + ([] if trace else holders)


def test_items_of_the_script(monkeypatch):
    write("main.py", """
        import dataclasses, enum, os, sheaf, typing
        class Mode(enum.Enum):
            A = 1
        def g(): pass
        @dataclasses.dataclass
        class Point:
            n: int
            tags: frozenset = frozenset("abcdef")
            step: object = g
        class Row(typing.NamedTuple):
            point: Point
        items = [Mode.A, Point(1), Row(Point(2)), set("abcdef"), Point(int(os.environ["PYTHONHASHSEED"]) + 10)]
        print(*sheaf.map(lambda x: Point and os.urandom(8).hex(), items, resume="v1"))
        """)
    results = []
    for seed in "12":
        monkeypatch.setenv("PYTHONHASHSEED", seed)
        process = subprocess.run([sys.executable, "main.py"], capture_output=True, text=True)
        assert process.stderr == ("" if seed == "1" else "4 of 5 items done, 1 to run\n")
        results.append(process.stdout.split())
    assert [a == b for a, b in zip(*results)] == [True] * 4 + [False]


@pytest.mark.parametrize("kind", [str, Path])
def test_absolute_result(on, kind, capsys):
    def work(name):
        Path(name).write_text("x")
        return kind(os.path.abspath(name))

    exist = all([os.path.exists(path) for path in sheaf.map(work, "ab", on=on)])
    warnings = capsys.readouterr().err.count("absolute paths of a node's workspace")
    assert warnings == 1 or (exist and not warnings)


@pytest.mark.parametrize("code", [errno.ENOSYS, errno.ENOLCK, errno.EOPNOTSUPP])
def test_state_directory_without_locks(code, monkeypatch):
    def lockf(*_):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr("fcntl.lockf", lockf)
    with pytest.raises(sheaf.SheafError, match="set XDG_STATE_HOME") as caught:
        list(sheaf.map(abs, [-1], resume="v1"))
    assert os.environ["XDG_STATE_HOME"] in str(caught.value)


def test_inherited_variables(on):
    inherits = on in ("local", "slurm")
    looked_up = ["SSH_TTY", "API_KEY"] if inherits else ["SSH_TTY"]  # the lookup of a credential that stays behind raises
    write("main.py", f"""
        import os, sheaf
        def work(name):
            return os.environ.copy() and [os.getenv(key, "none") for key in (*{looked_up}, name)][-1], os.urandom(8).hex()
        print(*list(sheaf.map(work, ["RATE"], resume="v1", on={on!r}))[0])
        """)

    def run(**env):
        process = subprocess.run([sys.executable, "main.py"], env=os.environ | env, capture_output=True, text=True)
        assert process.returncode == ("RATE" in env and not inherits), process.stderr
        return process.stdout.split(), process.stderr

    first = run(SSH_TTY="1", API_KEY="1", OTHER="1")[0]
    assert run(SSH_TTY="2", API_KEY="2", OTHER="2")[0] == first
    words, stderr = run(RATE="2")
    assert "0 of 1 item done, 1 to run: $RATE changed" in stderr
    assert (words[:1], 'env=["RATE"]' in stderr) == ((["2"], False) if inherits else ([], True))


def test_time_zone():
    write("main.py", """
        import datetime, sheaf
        print(*sheaf.map(lambda day: datetime.datetime.fromisoformat(day).timestamp(), ["1970-01-02"], resume="v1"))
        """)
    for zone, want in (("UTC", "86400.0\n"), ("JST-9", "54000.0\n")):
        assert subprocess.check_output([sys.executable, "main.py"], env=os.environ | {"TZ": zone}, text=True) == want


def test_changed_code_is_named(capsys):
    for content in "12":
        write("table.txt", content)
        list(sheaf.map(abs, [1], resume="v1", with_="table.txt"))
    assert capsys.readouterr().err == '0 of 1 item done, 1 to run: "table.txt" changed\n'


def test_concurrent_maps_with_one_key():
    def start(items):
        return sheaf.map(lambda item: (item, os.urandom(8)), items, resume="v1", jobs=1)

    def run_both():
        first, second = start("ab"), start("bc")
        return list(second), list(first)

    second, first = run_both()
    assert [item for item, _ in first + second] == list("abbc") and first[1] != second[0]
    assert run_both() == (second, first)


def test_removed_output_of_an_item():
    for _ in range(2):
        list(sheaf.map(lambda name: Path(name).write_text("x"), ["out"], resume="v1"))
        os.remove("out")


def test_files_of_a_worker_are_no_outputs(on, capsys):
    """It removes them when it exits. A child resolves the path of the temporary directory."""
    with contextlib.closing(sqlite3.connect("ref.db")) as db:
        db.executescript("PRAGMA journal_mode = wal; CREATE TABLE t (v); INSERT INTO t VALUES (5)")

    class Query:
        def __init__(self):
            self.scratch, self.db = tempfile.TemporaryDirectory(), None
            Path(self.scratch.name, "model").resolve().write_text("x")

        def __call__(self, item):
            self.db = self.db or sqlite3.connect("ref.db" if on == "local" else ":memory:")
            return self.db.execute("SELECT count(*) FROM sqlite_master").fetchone()[0]

    for _ in range(2):
        capsys.readouterr()
        list(sheaf.map(Query, range(4), resume="v1", jobs=1, on=on))
    assert "4 of 4 items done" in capsys.readouterr().err


def make_scaled():
    """Returns a function that travels by value."""
    def scaled(item):
        if Path("factor").read_text() == "stop":
            os._exit(1)
        return item * int(Path("factor").read_text()), os.urandom(8)

    return scaled


def test_accept_and_rerun():
    write("factor", "1")
    run = resumer(make_scaled(), [1, 2])
    assert run() == ([1, 2], "12")
    write("factor", "2")
    assert run(accept=True) == run() == ([1, 2], "")
    assert run(rerun=True) == ([2, 4], "12")
    assert run() == ([2, 4], "")
    with pytest.raises(ValueError, match="needs a key"):
        sheaf.map(make_scaled(), [1], accept=True)


def test_files_count_by_content():
    for name in "ab":
        write(name, name)
    run = resumer(lambda name: (Path(name).read_text(), os.urandom(8)), ["a", "b"])
    assert run() == (["a", "b"], "ab")
    os.utime("a", (1, 1))
    assert run() == (["a", "b"], "")
    assert run(redo="b") == (["a", "b"], "b")
    assert run(by_time=True) == (["a", "b"], "")
    os.utime("a", (2, 2))
    assert run(by_time=True) == (["a", "b"], "a")
    with pytest.raises(TypeError, match="write a glob"):
        run(redo=True)
    with pytest.raises(Exception, match='^redo="c": no item matches'):
        run(redo="c")


def test_results_stay_until_they_are_replaced():
    write("factor", "1")
    run = resumer(make_scaled(), [1, 2])
    run()
    write("factor", "stop")
    with pytest.raises(sheaf.SheafError):
        list(sheaf.map(make_scaled(), [1, 2], resume="v1", jobs=1))
    write("factor", "1")
    assert run() == run() == ([1, 2], "")
    write("factor", "2")
    assert run() == ([2, 4], "12")
    write("factor", "1")
    assert run() == ([1, 2], "12")
