"""The files that calls open by computed paths."""

import contextlib
import functools
import os
import re
import shutil
import sqlite3
import subprocess
import tempfile
from pathlib import Path

import pytest

import sheaf
from conftest import run_script, start_script, write


def resumer(function, items, **options):
    """Returns a function that resumes a map, and returns its results and the items that have run."""
    def run():
        results = list(sheaf.map(function, items, resume="v1", jobs=1, **options))
        ran = [item for item, result in zip(items, results) if result[1] not in seen]
        seen.update(token for _, token in results)
        return [value for value, _ in results], "".join(map(str, ran))

    seen = set()
    return run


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
    assert "changed run again: ['b.meta']" in capsys.readouterr().err
    write("conf.txt", "C")
    assert run() == (["aC", "BC", "cC"], "abc")


def test_cached_file_counts_for_later_calls():
    @functools.cache
    def table(name):
        return Path(name + ".txt").read_text()

    write("x.txt", "1")
    write("y.txt", "2" * 300_000)
    run = resumer(lambda i: (table("xxyy"[i])[:1], os.urandom(8)), range(4))
    assert run() == (list("1122"), "0123")
    write("y.txt", "3" * 300_001)
    assert run() == (list("1133"), "0123")


def test_listing_database_and_missing_file():
    def work(item):
        with contextlib.suppress(FileNotFoundError):
            open(f"{item}.option").close()
        return (len(os.listdir(f"{item}.d")), len(sqlite3.connect(f"{item}.db").execute("SELECT * FROM t").fetchall())), os.urandom(8)

    def execute(name, statement):
        with contextlib.closing(sqlite3.connect(name)) as db:
            db.executescript(statement)

    for item in "abcd":
        os.mkdir(item + ".d")
        execute(item + ".db", "CREATE TABLE t (a)")
    run = resumer(work, "abcd")
    run()
    write("a.d/new")
    execute("b.db", "INSERT INTO t VALUES (1)")
    write("c.option")
    assert run() == ([(1, 0), (0, 1), (0, 0), (0, 0)], "abc")


def test_outputs_do_not_count(capsys):
    def work(item):
        os.listdir("out")
        with contextlib.suppress(FileNotFoundError):
            Path("count").read_text()
        Path("count.new").write_text(item)
        os.replace("count.new", "count")
        with contextlib.closing(sqlite3.connect("log.db")) as db:
            db.executescript("CREATE TABLE IF NOT EXISTS t (a); INSERT INTO t VALUES (1)")
        with tempfile.TemporaryDirectory() as directory:
            subprocess.run(["touch", directory + "/made", "out/" + item])
            return Path(directory, "made").read_text() + Path("out", item).read_text(), os.urandom(8)

    os.mkdir("out")
    run = resumer(work, "ab")
    assert (run()[1], run()[1], capsys.readouterr().err.partition(";")[0]) == ("ab", "", "2 of 2 items are resumed")


def test_edit_in_place_is_not_repeated_for_a_changed_file(capsys):
    write("a", "a")
    for suffix in "122":
        write("suffix.txt", suffix)
        list(sheaf.map(lambda path: path.write_text(path.read_text() + Path("suffix" + ".txt").read_text()), [Path("a")], resume="v1"))
    stderr = capsys.readouterr().err
    assert (Path("a").read_text(), stderr.count("touch them"), "changed run again" in stderr) == ("a1", 2, False)


def test_what_a_call_misses(on, capsys):
    def work(name):
        try:
            return bool(os.listdir(name) if name == "dir" else Path(name).exists() if name == "flag" else Path(name).read_text())
        except FileNotFoundError:
            return False

    write(".gitignore", "file\ndir/\nflag")
    for name in "file", "dir/a", "flag", "sent":
        write(name, "x")
    names = ["file", "dir", "flag", "sent", "nowhere"]
    missed = [name for name, found in zip(names[:-1], list(sheaf.map(work, names, on=on))) if not found]
    warned = [line.split("'")[1] for line in capsys.readouterr().err.splitlines() if "a call has looked for" in line]
    assert warned == missed == ([] if on in ("local", "slurm") else ["file", "dir", "flag"])


def test_other_working_directory(capsys, monkeypatch):
    os.mkdir("below")
    results = sheaf.map(lambda name: Path(name).touch() or name, ["a"], resume="v1")
    monkeypatch.chdir("below")
    assert list(results) == ["a"] and "resume keeps no results" in capsys.readouterr().err


@pytest.mark.parametrize("cache", [functools.cache, lambda load: lambda name, kept={}: kept.get(name) or kept.setdefault(name, load(name))])
def test_one_cache_for_own_and_shared_files(cache):
    load = cache(lambda name: Path(name).read_text())
    for name in "a.in", "b.in", "unit.in":
        write(name, "1")
    run = resumer(lambda item: (load(item + ".in") + load("unit" + ".in"), os.urandom(8)), "ab")
    run()
    write("unit.in", "3")
    assert run() == (["13", "13"], "ab")
    write("b.in", "2")
    assert run() == (["13", "23"], "ab")  # the cache may have given it to others


@pytest.mark.parametrize("items", ["range(4)", "[(0, 1), (1, 2), (2, 3), (3, 4)]"])
def test_sliding_window_over_a_dictionary(items):
    script = f"""
        import sheaf
        cache = {{}}
        def load(i):
            if i not in cache:
                cache[i] = int(open(f"{{i}}.in").read())
            return cache[i]
        def work(item):
            first, second = item if isinstance(item, tuple) else (item, item + 1)
            return load(second) - load(first)
        print(*sheaf.map(work, {items}, resume="v1", jobs=1))
        """
    for i in range(5):
        write(f"{i}.in", str(10 * i))
    assert run_script(script) == "10 10 10 10\n"
    write("2.in", "25")
    assert run_script(script) == "10 15 5 10\n"


def test_shared_outputs_that_are_reset(capsys):
    def work(item):
        for name in "rows", "log", "gone":
            with open(name + ".txt", "a") as file:
                file.write(item)
        execute("INSERT INTO t VALUES (1)")

    def execute(statements):
        with contextlib.closing(sqlite3.connect("out" + ".db")) as db:
            db.executescript(statements)

    def warned(items, key="v1"):
        list(sheaf.map(work, items, resume=key, jobs=1))
        return " ".join(re.findall("may be (?:missing|mixed): (.*)", capsys.readouterr().err))

    execute("CREATE TABLE t (a)")
    assert warned("ab") == ""
    write("log.txt", "ab and more")
    assert warned("abc") == ""
    write("rows.txt", "header")
    os.remove("gone.txt")
    execute("DELETE FROM t")
    assert warned("abc") == warned("abc") == "['out.db'] ['gone.txt', 'rows.txt']"
    assert warned("d") == warned("abc", "v2") == ""


def test_cached_file_of_another_item():
    write("lib.py", "import functools\n@functools.cache\ndef load(n): return open(f'{n}.in').read()")
    script = "import lib, sheaf; print(*sheaf.map(lambda n: lib.load(n) + lib.load(max(n - 1, 0)), range(3), resume='v1', jobs=1))"
    for n in range(3):
        write(f"{n}.in", "a")
    run_script(script)
    write("1.in", "b")
    assert run_script(script) == "aa ba ab\n"


def test_file_that_one_call_writes_for_all():
    def work(item):
        if not (path := Path("down" + "load")).exists():
            path.write_text("1")
        return path.read_text(), os.urandom(8)

    run = resumer(work, "abc")
    assert (run()[1], run()[1]) == ("abc", "")
    write("download", "22")
    assert (run(), run()[1]) == ((["22"] * 3, "abc"), "")


def test_uris_appending_and_hidden_files_of_the_home(tmp_path, monkeypatch):
    def work(item):
        with open(item + ".log", "a+") as log, contextlib.closing(sqlite3.connect(Path(f"é {item}").resolve().as_uri(), uri=True)) as db:
            log.seek(0)
            texts = [(Path.home() / directory / item).read_text() for directory in (".config", ".cache")]
            return log.read() + texts[0] + str(*db.execute("PRAGMA user_version").fetchone()), os.urandom(8)

    def set_version(item, number):
        with contextlib.closing(sqlite3.connect(f"é {item}")) as db:
            db.execute(f"PRAGMA user_version = {number}")

    monkeypatch.setenv("HOME", str(home := tmp_path / "home"))
    for item in "abcd":
        set_version(item, 1)
        write(home / ".config" / item)
        write(home / ".cache" / item)
    run = resumer(work, "abcd")
    run()
    set_version("a", 2)
    for path in "b.log", home / ".config/c", home / ".cache/d":
        write(path, "x")
    assert run() == (["2", "x1", "x1", "1"], "abc")


def test_resuming_is_never_silent(capsys):
    lines = []
    for options in {}, {}, {"quiet": True}, {"progress": False}:
        assert list(sheaf.map(abs, [-1, -2], resume="v1", **options)) == [1, 2]
        lines.append(capsys.readouterr().err.partition(":")[0])
    assert lines == ["", "2 of 2 items are resumed; not compared", "", "2 of 2 items are resumed; not compared"]


def test_database_that_the_caller_writes_before_it_is_killed():
    script = """
        import os, sqlite3, sys, sheaf
        db = sqlite3.connect("s.db", isolation_level=None)
        db.execute("CREATE TABLE IF NOT EXISTS t (a)")
        def work(k):
            while k == 1 and not os.path.getsize("s.db") > 10_000: pass
            return sqlite3.connect("s.db").execute("SELECT ?", [k]).fetchone()
        for k, in sheaf.map(work, range(2), resume="v1", jobs=1):
            db.execute("INSERT INTO t VALUES (zeroblob(10000))")
            if k == 1: os.kill(os.getpid(), 9)
        """
    assert "warning" not in start_script(script).communicate()[1]
    assert "warning: databases that resumed items have read" in start_script(script).communicate()[1]


@pytest.mark.parametrize("items, first", [("sheaf.files('d*')", 1), ("['d1', 'd2', 'd3']", 1), ("['d1', 'd2', 'd3']", 2)])
def test_baseline_that_is_an_item(items, first):
    script = f"""
        import functools, os, sheaf
        def read(path): return int(open(path).read())
        base = functools.cache(lambda: read("d" + str({first})))
        class Lazy:
            base = None
            def __call__(self, path):
                self.base = self.base or read("d" + str({first}))
                return read(path) - self.base, os.urandom(4).hex()
        def cached(path): return read(path) - base(), os.urandom(4).hex()
        for f in Lazy, cached:
            print(*(word for result in sheaf.map(f, {items}, resume="v1", jobs=1) for word in result))
        """
    for n in 1, 2, 3:
        write(f"d{n}", "5")
    run_script(script)
    write(f"d{first}", "10")
    words = run_script(script).split()
    assert words[::2] == ["0" if n == first else "-5" for n in (1, 2, 3)] * 2
    write("d3", "15")
    assert [old == new for old, new in zip(words, run_script(script).split())][1::2] == [True, True, False] * 2


def test_outputs_that_begin_with_a_word_of_a_command():
    def work(item):
        command = f"seq 2 | split -l 1 - out/{item}_" if item == "a" else f"touch $(printf out/{item}%02d 1)"
        return os.system(command), os.urandom(8)

    os.mkdir("out")
    run = resumer(work, "ab")
    assert (run()[1], run()[1]) == ("ab", "")
    os.remove("out/a_ab")
    assert run()[1] == "a"
    os.remove("out/b01")
    assert run()[1] == "b"


def test_unrelated_file_in_a_directory_whose_reads_are_seen(capsys):
    for text in "1", "22":
        for name in "notes.txt", "a_mask.png", "model.h5":
            write("raw/" + name, text)
        for name in "ab":
            write(f"raw/{name}.csv")
        list(sheaf.map(lambda n: (Path(f"raw/{n}.csv").read_text(), "model.h5"), "ab", resume="v1"))
    assert "do not run again: ['raw/a_mask.png', 'raw/model.h5']" in capsys.readouterr().err


def test_new_inodes_are_named_as_the_cause(capsys):
    write("item")
    write("large", "x" * 300_000)
    for restored in "", "item", "large":
        if restored:
            os.replace(shutil.copy2(restored, "copy"), restored)
        list(sheaf.map(lambda _: len(Path("large").read_text()), ["item"], resume="v1"))
        assert ("inode" in capsys.readouterr().err) == bool(restored)


@pytest.mark.parametrize("opened", ["pass", "self(0)"])
def test_script_with_a_write_ahead_log(on, opened):
    with contextlib.closing(sqlite3.connect("s.db")) as db:
        db.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t (a)")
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
