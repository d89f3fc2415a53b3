"""What the top level of a script or a module does, and what resume finds behind an item."""

import contextlib
import io
import os
import sqlite3
import sys

import pytest
import sheaf
from conftest import start_script, write


def test_settings_of_packages():
    for name in "early", "late", "unused":
        write(f"site-packages/{name}.py", "LIMIT = 1\nparams = {}\ndef set_threads(n): pass\ndef register(f): return f\ndef show(): pass")
    stdout, stderr = start_script("""\
        import atexit, sys
        sys.path.append("site-packages")
        import early, sheaf, unused
        from late import params
        early.LIMIT = 2
        early.set_threads(0)
        unused.set_threads(0)
        early.show()
        atexit.register(int)
        @early.register
        def read(x):
            import late
            return early.LIMIT, late.params
        if __name__ == "__main__":
            params["size"] = 3
            print(*sheaf.map(read, range(2), jobs=2, batch_size=1))
            with sheaf.Executor(1) as pool:
                print(pool.submit(read, 0).result())
            early.set_threads(1)
        """).communicate()
    assert stdout.count("(2, {'size': 3})") == 3, stderr
    places = [line.split("main.py:")[1].split(" has")[0] for line in stderr.splitlines() if line.startswith("warning")]
    assert places == ["6: early.set_threads", "10: early.register"] * 2


def test_settings_of_the_standard_library():
    stdout, stderr = start_script("""\
        import argparse, http.client, mimetypes, sheaf, sys, urllib.parse
        http.client._MAXHEADERS = 1000
        mimetypes.add_type("application/warc", ".warc")
        urllib.parse.uses_relative.append("s3")
        sys.path.append("lib")
        parser = argparse.ArgumentParser()
        parser.add_argument("-n")
        def read(x):
            [].append(mimetypes.guess_type("a"))
            return http.client._MAXHEADERS
        with sheaf.Executor(1) as pool:
            print(pool.submit(abs, 1).result(), pool.submit(read, 0).result())
        """).communicate()
    assert stdout == "1 1000\n", stderr
    places = [line.split("main.py:")[1].split(" has")[0] for line in stderr.splitlines() if line.startswith("warning")]
    assert sorted(places) == ["3: mimetypes.add_type", "4: urllib.parse.uses_relative.append"]


@pytest.mark.parametrize("batch_size", [1, 2])
@pytest.mark.parametrize("stream", ["stdout", "stderr"])
def test_bytes_that_calls_write(stream, batch_size, monkeypatch):
    def run(file):
        monkeypatch.setattr(sys, stream, file)
        for _ in sheaf.map(lambda data: getattr(sys, stream).buffer.write(data), [b"\xe9\r\n", b"\xc3\xa9\xc3"], jobs=1,
                           batch_size=batch_size, resume="v1", quiet=True):
            file.write("|")
        file.flush()
        return file

    for _ in "run", "resumed":
        assert run(io.TextIOWrapper(io.BytesIO(), "utf-8")).buffer.getvalue() == b"\xe9\r\n|\xc3\xa9\xc3|"
    assert run(io.StringIO()).getvalue() == "\ufffd\r\n|\xe9\ufffd|"


def test_resume_with_a_file_url(work):
    for text in "1", "22":
        write("a b", text)
        assert list(sheaf.map(lambda url: open(url[7:].replace("%20", " ")).read(), [(work / "a b").as_uri()], resume="v1")) == [text]


def test_subclasses_of_the_script():
    assert start_script("""
        import sheaf
        class Rule: pass
        class B(Rule): pass
        class A(Rule): pass
        class C(A): pass
        def names(cls): return [(sub.__name__, names(sub)) for sub in cls.__subclasses__()]
        print(*sheaf.map(lambda x: names(Rule), [0], resume="v1"))
        """).communicate() == ("[('B', []), ('A', [('C', [])])]\n", "")


def test_file_that_an_import_empties():
    write("out.py", "import sys\nOUT, LOG, ERR = open('out', 'w'), open('log', 'a'), sys.stderr\ndef f(x): return x")
    stderr = start_script("import out, sheaf\nlist(sheaf.map(out.f, [1]))").communicate()[1]
    assert (stderr.count("warning"), "out.OUT has out open" in stderr) == (1, True)


def test_line_about_copies(on, capsys):
    write("a")
    list(sheaf.map(len, sheaf.files("a"), on=on))
    assert capsys.readouterr().err.count("not the other items") == (on not in ("local", "slurm"))


def test_resume_behind_a_link():
    write("item/own")
    os.symlink("../raw", "item/link")
    os.symlink("..", "item/up")
    for text in "1", "22":
        write("raw/x", text)
        assert list(sheaf.map(lambda item: open(item + "/link/x").read(), ["item"], resume="v1")) == [text]


def test_resume_with_a_write_ahead_log():
    with contextlib.closing(sqlite3.connect("a.db")) as db:
        db.executescript("PRAGMA journal_mode = wal; CREATE TABLE t (a)")
        for want in 1, 2:
            db.executescript("INSERT INTO t VALUES (1)")
            rows = sheaf.map(lambda path: len(sqlite3.connect(path).execute("SELECT * FROM t").fetchall()), ["a.db"], resume="v1")
            assert list(rows) == [want]
