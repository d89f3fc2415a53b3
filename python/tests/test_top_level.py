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
    for name in "early", "late":
        write(f"site-packages/{name}.py", "LIMIT = 1\nparams = {}\ndef register(f): return f")
    assert start_script("""
        import http.client, sys
        sys.path.append("site-packages")
        import early, sheaf
        from late import params
        early.LIMIT = 2
        http.client._MAXHEADERS = 1000
        @early.register
        def read(x):
            import late
            return early.LIMIT, late.params, http.client._MAXHEADERS
        if __name__ == "__main__":
            params["size"] = 3
            print(*sheaf.map(read, range(2), jobs=2, batch_size=1), sep="\\n")
            with sheaf.Executor(1) as pool:
                pool.submit(abs, 1).result()
                print(pool.submit(read, 0).result())
        """).communicate() == ("(2, {'size': 3}, 1000)\n" * 3, "")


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
