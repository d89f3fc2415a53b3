"""Which calls run again after a change to the files that they use."""

import contextlib
import functools
import os
import sqlite3
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

import sheaf
from conftest import resumer, run_script, start_script, write


def execute(name, statements):
    with contextlib.closing(sqlite3.connect(name)) as db:
        db.executescript(statements)


def test_files_of_each_call_and_of_all(on, capsys):
    class Work:
        def __init__(self):
            self.unit = Path("conf" + ".txt").read_text()

        def __call__(self, item):
            return Path(f"{item}.meta").read_text() + self.unit, os.urandom(8)

    for name in "a.meta", "b.meta", "c.meta", "conf.txt":
        write(name, name[0])
    run = resumer(Work, "abc", on=on)
    assert run() == (["ac", "bc", "cc"], "abc")
    write("b.meta", "B")
    write("conf.txt", "c")  # the same content
    assert run() == (["ac", "Bc", "cc"], "b")
    assert '2 of 3 items done, 1 to run: "b.meta" changed\n' in capsys.readouterr().err
    write("conf.txt", "C")
    assert run() == (["aC", "BC", "cC"], "abc")


# A shell command that prepares files, an expression that uses them, a command that changes them, and whether the call then runs again.
# @ stands for the item, so that no call depends on the files of an earlier one.
USES = [
    ("echo 1 >@", "open('@').read()", "echo 2 >@", True),
    ("echo 1 >@", "open('@', 'r+').read()", "echo 2 >@", True),
    ("echo 1 >@", "os.path.getsize('@')", "echo 22 >@", True),
    ("", "os.path.exists('@.option')", "touch @.option", True),
    ("echo 1 >@", "os.path.exists('@')", "rm @", True),
    ("mkdir @", "os.listdir('@')", "touch @/new", True),
    ("mkdir @", "os.listdir('@')", "touch @/.done", True),
    ("", "[path.name for path in pathlib.Path('@').glob('*.csv')]", "mkdir @; touch @/x.csv", True),
    ("ln -s one @", "os.readlink('@')", "ln -sfn two @", True),
    ("mkdir @.1 @.2; echo 1 >@.1/@; echo 2 >@.2/@; ln -s @.1 @", "pathlib.Path('@/@').resolve().read_text()", "ln -sfn @.2 @", True),
    ("mkdir -p @.real/@; echo 1 | tee @.real/@.v >@.v; ln -s @.real/@ @", "open('@/../@.v').read()", "echo 2 >@.real/@.v", True),
    ("echo 1 >@.a; echo 2 >@.b; touch -r @.a @.b", "open('@.a').read()", "mv @.b @.a", True),
    ("echo 1 >~/.config/@", "(pathlib.Path.home() / '.config/@').read_text()", "echo 2 >~/.config/@", True),
    # SQLite opens its files in C.
    ("cp ../1.db @.db", "version('@.db')", "cp ../2.db @.db", True),
    ("cp ../1.db '@.é b'", "version(pathlib.Path('@.é b').resolve().as_uri(), uri=True)", "cp ../2.db '@.é b'", True),
    # Child processes.
    ("echo 1 >'@. in'", "subprocess.check_output(['cat', '@. in'])", "echo 2 >'@. in'", True),
    ("mkdir @; echo 1 >@/@", "subprocess.getoutput('cd @ && cat @')", "echo 2 >@/@", True),
    ("mkdir @; echo 1 >@/@.1", "subprocess.getoutput('cat @/*')", "echo 2 >@/@.2", True),
    ("mkdir -p @/@; echo 1 >@/@/@", "subprocess.getoutput('grep -rh . @')", "echo 2 >@/@/@", True),
    ("printf '#!/bin/sh\\ncat $0.k' >@; chmod +x @; echo 1 >@.k", "subprocess.getoutput('./@')", "echo 2 >@.k", True),
    ("printf '#!/bin/sh\\necho 1' >@; chmod +x @", "subprocess.getoutput('./@')", "echo 2 >>@", True),
    ("mkdir @; echo 'print(open(\"../@.k\").read())' >@/@.py; echo 1 >@.k",
     "subprocess.check_output([sys.executable, '-Sm', '@'], cwd='@')", "echo 2 >@.k", True),
    ("echo 1 >@", "open('@').read()", "cp @ @.copy; mv @.copy @", False),
    ("echo 1 >@", "os.stat('@').st_mtime", "touch -t 200001010000 @", False),
    ("mkdir @", "os.listdir('@')", "touch @/.sheaf-out-1; mkdir @/__pycache__", False),
    ("mkdir @", "os.path.isdir('@')", "touch @/new", False),
    ("mkdir @; echo 1 >@/@", "open('@/@').read()", "echo 2 >@/@.png", False),
    ("echo 'see @.k' >@; echo 1 >@.k", "subprocess.getoutput('cat @')", "echo 2 >@.k", False),
    ("echo 1 >~/.cache/@", "(pathlib.Path.home() / '.cache/@').read_text()", "echo 2 >~/.cache/@", True),
    ("", "open('@.log', 'a').write('x')", "echo 2 >@.log", False),
]


def test_ways_to_use_a_file(monkeypatch):
    def version(*args, **kwargs):
        # SQLite checks its file when it closes. The garbage collector would do that during a later call, which then depends on the file.
        with contextlib.closing(sqlite3.connect(*args, **kwargs)) as connection:
            return connection.execute("PRAGMA user_version").fetchone()

    def work(pair):
        import pathlib
        item, alias = pair
        for ending in "", ".option", ".v", ".a", ".db", ".é b", ". in", ".k":  # so that it does not inherit the files of other items
            os.path.exists(alias + ending)
        space = {"os": os, "pathlib": pathlib, "subprocess": subprocess, "sys": sys, "version": version}
        os.chdir(directory)
        return eval(USES[item][1].replace("@", str(item)), space), os.urandom(8)

    def shell(column, rows):
        subprocess.run(["sh", "-ec", "\n".join(USES[i][column].replace("@", str(i)) for i in rows)], cwd=directory, check=True)

    def run():
        return list(sheaf.map(work, [(row, "alias") for row in rows], resume="v1", jobs=1, batch_size=8))

    monkeypatch.setenv("HOME", os.path.abspath("home"))
    directory, rows = os.path.abspath("files"), range(len(USES))
    for name in directory, "home/.config", "home/.cache":
        os.makedirs(name)
    for number in 1, 2:
        execute(f"{number}.db", f"PRAGMA user_version = {number}")
    shell(0, rows)
    after = run()
    for changed in rows[::2], rows[1::2]:
        shell(2, changed)
        before, after = after, run()
        want = [USES[i] for i in changed if USES[i][3]]
        assert [USES[i] for i in rows if after[i] != before[i]] == want
        assert [USES[i] for i in rows if after[i][0] != before[i][0]] == want


def test_cached_file_counts_for_later_calls():
    @functools.cache
    def load(name):
        return Path(f"{name}.txt").read_text()

    for name in *range(4), "x", "y":
        write(f"{name}.txt", "1")
    run = resumer(lambda i: (load(i) + load("xxyy"[i]), os.urandom(8)), range(4))
    assert run() == (["11"] * 4, "0123")
    write("y.txt", "2")
    assert run() == (["11", "11", "12", "12"], "23")
    write("0.txt", "3")
    assert run() == (["31", "11", "12", "12"], "0")
    write("x.txt", "4")  # the worker of the last two has not read it
    assert run() == (["34", "14", "12", "12"], "01")


def test_cached_file_of_a_later_item():
    load = functools.cache(lambda i: int(Path(f"{i}.in").read_text()))
    for i in range(4):
        write(f"{i}.in", str(10 * i))
    run = resumer(lambda i: (load(i + 1) - load(i), os.urandom(8)), range(3))
    assert run() == ([10, 10, 10], "012")
    write("2.in", "25")
    assert run() == ([10, 15, 5], "12")


@pytest.mark.parametrize("items", [sheaf.files, lambda *names: names])
def test_cached_file_of_an_earlier_item_needs_with(items):
    def work(path):
        return int(Path(path).read_text()) - base(), os.urandom(8)

    base = functools.cache(lambda: int(Path("d" + "1").read_text()))
    for name in "d1", "d2":
        write(name, "5")
    run = resumer(work, items("d1", "d2"))
    run()
    write("d1", "6")
    assert run()[1] == "d1"
    run(with_="d1")
    write("d1", "7")
    assert run(with_="d1") == ([0, -2], "d1d2")


def test_written_files(on):
    def work(item):
        os.makedirs("out", exist_ok=True)
        with tempfile.NamedTemporaryFile("w", dir="out", delete=False) as file:
            file.write(item)
        os.replace(file.name, f"out/{item}.txt")
        return os.system(f"seq 2 | split -l 1 - out/{item}_"), os.urandom(8)

    run = resumer(work, "abcd", on=on)
    assert (run()[1], run()[1]) == ("abcd", "")
    os.remove("out/a.txt")
    write("out/c.txt", "edited")
    os.remove("out/d_ab")
    assert (run()[1], Path("out/c.txt").read_text(), run()[1]) == ("acd", "c", "")


def test_shared_and_temporary_files_repeat_nothing(capsys):
    def work(item):
        for name in "log", "gone":
            with open(name, "a") as file:
                file.write(item)
        with contextlib.suppress(FileNotFoundError):
            Path("count").read_text()
        Path("count.new").write_text(item)
        os.replace("count.new", "count")
        with contextlib.closing(sqlite3.connect("rows.db")) as db:
            db.executescript("CREATE TABLE IF NOT EXISTS t (a); INSERT INTO t VALUES (1)")
        with tempfile.TemporaryDirectory() as directory:
            subprocess.run(["touch", directory + "/made"])
            return Path(directory, "made").read_text(), os.urandom(8)

    items = ["a", "b"]
    run = resumer(work, items)
    run()
    items.append("c")
    assert (run()[1], capsys.readouterr().err) == ("c", "2 of 3 items done, 1 to run\n")
    write("log", "header")
    write("count", "edited")
    execute("rows.db", "DELETE FROM t")
    assert (run()[1], capsys.readouterr().err) == ("", "3 of 3 items done, 0 to run\n")
    os.remove("gone")
    with pytest.raises(sheaf.SheafError, match='(?s)^"gone" is gone.*accept=True'):
        run()
    assert run(accept=True)[1] == run()[1] == ""


def test_listing_without_the_outputs_of_calls():
    def work(item):
        Path(f"d/{item}.total").write_text(str(count := len(list(Path("d").glob(item + "*.csv")))))
        return count, os.urandom(8)

    write("d/a1.csv")
    run = resumer(work, "ab")
    run()
    os.remove("d/a.total")
    assert run()[1] == "a"
    write("d/b1.csv")
    assert (run(), run()[1]) == (([1, 1], "ab"), "")


def test_file_that_one_call_writes_for_all():
    def work(item):
        if not (path := Path("down" + "load")).exists():
            path.write_text("1")
        return path.read_text(), os.urandom(8)

    run = resumer(work, "abc")
    assert (run()[1], run()[1]) == ("abc", "")
    write("download", "22")
    assert (run(), run()[1]) == ((["22"] * 3, "abc"), "")


def test_failed_call_in_a_batch():
    def work(item):
        if (text := Path(item + ".in").read_text()) == "crash":
            os._exit(1)
        return int(text), os.urandom(8)

    for item, text in zip("abcdef", ["1", "raise", "3", "4", "crash", "6"]):
        write(item + ".in", text)
    run = resumer(work, "abcdef", batch_size=3, errors="return")
    assert run() == ([1, ValueError, 3, 4, sheaf.CrashError, 6], "abcdef")
    write("c.in", "30")
    write("e.in", "5")
    assert run() == ([1, ValueError, 30, 4, 5, 6], "bce")
    write("b.in", "2")
    write("f.in", "60")
    assert run() == ([1, 2, 30, 4, 5, 60], "bf")


def test_ignore():
    run = resumer(lambda item: (Path(item + ".in").read_text() + Path("state/" + "clock").read_text(), os.urandom(8)), "ab")
    for name in "a.in", "b.in", "state/clock":
        write(name, "1")
    run()
    for name in "b.in", "state/clock":
        write(name, "2")
    assert run(ignore=["*.log", "state/*"]) == (["11", "22"], "b")
    assert run() == (["12", "22"], "a")


def test_without_a_trace(capsys):
    def work(item):
        is_traced = "TracerPid:\t0\n" not in Path("/proc/self/status").read_text()
        return (Path(item).read_text() + Path("un" + "it").read_text(), is_traced), os.urandom(8)

    for name in "a", "b", "unit", "tool.sh":
        write(name, "1")
    run = resumer(work, "ab", trace=False)
    assert run() == ([("11", False)] * 2, "ab")
    for name in "b", "unit":
        write(name, "22")
    assert run() == ([("11", False), ("2222", False)], "b")
    write("tool.sh", "2")
    assert run() == ([("122", False), ("2222", False)], "ab")
    assert "warning" not in capsys.readouterr().err


def test_what_a_call_misses(on, capsys):
    def work(name):
        name = name.lower()  # an item that names a file might send it
        try:
            return bool(os.listdir(name) if name == "dir" else Path(name).exists() if name == "flag" else Path(name).read_text())
        except FileNotFoundError:
            return False

    write(".gitignore", "file\ndir/\nflag\nunwanted")
    for name in "file", "dir/a", "flag", "unwanted", "sent":
        write(name, "x")
    names = ["FILE", "DIR", "FLAG", "UNWANTED", "SENT", "NOWHERE"]
    in_place = on in ("local", "slurm")
    missed = [] if in_place else names[:3]
    for name in missed:
        with pytest.raises(sheaf.SheafError, match=f'(?s)looked for "{name.lower()}.*did not travel.*with_='):
            list(sheaf.map(work, [name], on=on, ignore="unwanted"))
    capsys.readouterr()
    sent = [name.lower() for name in missed]
    assert list(sheaf.map(work, names, on=on, ignore="unwanted", with_=sent)) == [True] * 3 + [in_place, True, False]
    stderr = capsys.readouterr().err
    assert [name for name in names if f'"{name.lower()}' in stderr] == [] and "with_=" not in stderr, stderr


def test_other_working_directory(monkeypatch, work):
    def touch(name):
        return Path(name).touch(), os.urandom(8)

    os.mkdir("below")
    results = sheaf.map(touch, ["a"], resume="v1")
    monkeypatch.chdir("below")
    first = list(results)
    monkeypatch.chdir(work)
    assert list(sheaf.map(touch, ["a"], resume="v1")) == first and os.listdir("below") == []


def test_resumed_map_prints_one_line(capsys):
    lines = []
    for options in {}, {"quiet": True}, {"progress": False}:
        assert list(sheaf.map(abs, [-1, -2], resume="v1", **options)) == [1, 2]
        lines.append(capsys.readouterr().err)
    assert lines == ["", "", "2 of 2 items done, 0 to run\n"]


def test_file_that_the_caller_changes_before_it_is_killed():
    script = """
        import os, sqlite3, sheaf
        db = sqlite3.connect("s.db", isolation_level=None)
        db.execute("CREATE TABLE IF NOT EXISTS t (a)")
        def count(_): return sqlite3.connect("s.db").execute("SELECT count(*) FROM t").fetchone()
        for rows, in sheaf.map(count, [0], resume="v1"):
            print(rows, flush=True)
            db.execute("INSERT INTO t VALUES (1)")
            os.kill(os.getpid(), 9)
        """
    assert [start_script(script).communicate()[0] for _ in range(2)] == ["0\n", "1\n"]


@pytest.mark.parametrize("opened", ["pass", "self(0)"])
def test_script_with_a_write_ahead_log(on, opened):
    execute("s.db", "PRAGMA journal_mode = WAL; CREATE TABLE t (a)")
    stdout = run_script(f"""
        import sqlite3, sheaf
        class Work:
            def __init__(self):
                self.db = sqlite3.connect("s.db", isolation_level=None)
                {opened}
            def __call__(self, k): return len(self.db.execute("INSERT INTO t VALUES (1)" if k == 2 else "SELECT * FROM t").fetchall())
        print(*(getattr(r, "error", r) for r in sheaf.map(Work, range(3), on={on!r}, jobs=1, errors="return")))
        """)
    assert stdout.startswith("0 0 ")
    with contextlib.closing(sqlite3.connect("s.db")) as db:
        assert "still open for writing" in stdout or db.execute("SELECT * FROM t").fetchall() == [(1,)]
