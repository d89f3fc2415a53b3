"""A call sees what it would see in the caller, and a resumed map equals a fresh one."""

import argparse
import errno
import functools
import importlib
import os
import random
import sys
from pathlib import Path

import pytest

import sheaf
from conftest import run_script, start_script, write
from sheaf._digests import identify

# Cells of a notebook that define f, with two values for @@.
EDITS = [
    ("def f(x): return x * @@", "2", "3"), ("def f(x, *, k=@@): return k", "1", "2"), ("f = functools.partial(pow, @@)", "2", "3"),
    ("f = (lambda n: lambda x: n)(@@)", "{'a', 'b'}", "{'a', 'c'}"), ("from @@ import sqrt as f", "math", "cmath"),
    ("import @@ as m\ndef f(x): return m.sqrt(x)", "math", "cmath"), ("from numpy import @@ as f", "sin", "cos"),
    ("f = '@@{}'.format", "a", "b"), ("f = operator.methodcaller('__add__', @@)", "1", "2"),
    *((f"class f:\n @{decorator}\n def p(s): return @@\n def __call__(s, x): return s.p", "1", "2")
      for decorator in ("property", "functools.cached_property", "staticmethod", "classmethod")),
    *((f"@{decorator}\ndef h(x): return @@\ndef f(x): return h(x)", "1", "2")
      for decorator in ("functools.lru_cache", "contextlib.contextmanager", "numpy.vectorize")),
    *((f"P = {value}\ndef f(x): return P", "1", "2") for value in (
        "argparse.Namespace(n=@@)", "re.compile('@@')", "numpy.int64(@@)", "numpy.full(5000, @@)", "collections.deque([@@])",
        "collections.defaultdict(lambda: @@)", "decimal.Decimal(@@)", "enum.Enum('E', {'A': @@}).A", "pathlib.Path('@@')",
        "dataclasses.make_dataclass('D', ['n'])(@@)", "collections.namedtuple('N', 'n')(@@)", "{frozenset([@@, 'a']), 'b'}")),
]


def test_resume_sees_each_edit():
    script = f"""
        from sheaf._digests import identify
        for cell, *values in {EDITS!r}:
            for value in values:
                space = {{"__name__": "__main__"}}
                exec("import argparse, collections, contextlib, dataclasses, decimal, enum, functools, numpy, operator, pathlib, re", space)
                exec(cell.replace("@@", value), space)
                print(identify(space["f"]), repr(cell))
        """
    first = run_script(script).splitlines()
    assert [a for a, b in zip(first[::2], first[1::2]) if a == b] == []
    assert run_script(script).splitlines() == first


def test_what_cannot_be_compared_has_changed():
    deep = functools.reduce(lambda inner, _: [inner], range(sys.getrecursionlimit()), [])
    assert identify(deep) != identify(deep)


def test_resume_sees_modules_elsewhere(monkeypatch):
    write("analysis/empty")
    monkeypatch.chdir("analysis")
    for value in 1, 22:
        write("../lib/util.py", f"def g(): return {value}")
        assert run_script("""
            import sys, sheaf
            sys.path.append("../lib")
            def f(x):
                import util
                return util.g()
            print(*sheaf.map(f, [1], resume="v1"))
            """) == f"{value}\n"


def test_script_state(on):
    write("cfg.py", """
        import os, sys, threading
        N, MISSING, LOCK, HERE = int(sys.argv[1]), object(), threading.Lock(), os.path.dirname(__file__)
        K = 1
        OPTIONS = {}
        class Model:
            rate = 1
        def get(x=MISSING):
            with LOCK:
                return N, K, OPTIONS, Model.rate, x is MISSING, os.path.samefile(HERE, ".")
        """)
    run_script(f"""
        import functools, sys, typing, sheaf
        sys.argv.append("5")
        import cfg
        @functools.lru_cache
        def fib(n):
            return n if n < 2 else fib(n - 1) + fib(n - 2)
        class Pair(typing.NamedTuple):
            big: int
            state: tuple
        class Work:
            @functools.cached_property
            def big(self):
                return fib(80)
            def __call__(self, x):
                return Pair(self.big, cfg.get())
        for cfg.K in 7, 8:
            cfg.OPTIONS["a"] = cfg.Model.rate = 3
            got = list(sheaf.map(Work, [0], on={on!r}, resume="v1"))
            assert got == [Work()(0)], got
        """)


def test_computed_variable(on):
    write("machine.py", "import os\nPID = os.getpid()\ndef get(x): return PID")
    process = start_script(f"import sheaf, machine; print(*sheaf.map(machine.get, [0], on={on!r}))")
    stdout, stderr = process.communicate()
    assert (int(stdout) == process.pid, "machine.PID does not have the caller's value" in stderr) == (on == "local", on != "local")


def test_executor_follows_the_caller(monkeypatch, work):
    write("edited.py", "K = 1\ndef f(): return K")
    write("below/file")
    monkeypatch.syspath_prepend(work)
    module = importlib.import_module("edited")
    with sheaf.Executor(1) as pool:
        calls = [pool.submit(module.f)]
        module.K = 2
        calls.append(pool.submit(module.f))
        assert [call.result() for call in calls] == [1, 2]
        write("edited.py", "def f(): return 'new'")
        assert pool.submit(importlib.reload(module).f).result() == "new"
        calls = [pool.submit(os.getcwd)]
        monkeypatch.chdir("below")
        monkeypatch.setenv("ADDED", "1")
        calls += [pool.submit(os.getcwd), pool.submit(os.getenv, "ADDED")]
    del sys.modules["edited"]
    assert [call.result(0) for call in calls] == [str(work), str(work / "below"), "1"]


@pytest.mark.filterwarnings("ignore")
def test_random_numbers():
    import numpy
    draws = random.random, functools.partial(random.randint, 0, 1 << 60), numpy.random.rand
    results = list(sheaf.map(lambda more: [draw() for draw in draws + more], [draws] * 4, jobs=2))
    assert len({number for numbers in results for number in numbers}) == 24


def test_resume_sees_files_that_values_name():
    def read(item):
        return Path(item[0] if isinstance(item, tuple) else item).read_text(), os.urandom(8)

    items = [Path("a"), "a", (Path("a"), "\0"), Path("b")]
    write("a", "1")
    write("b", "1")
    first = list(sheaf.map(read, items, resume="v1"))
    write("a", "22")
    second = list(sheaf.map(read, items, resume="v1"))
    assert ([text for text, _ in second], second[3]) == (["22", "22", "22", "1"], first[3])


@pytest.mark.pydata
def test_resume_sees_files_in_rows_and_results():
    import pandas

    def copy(row):
        write(f"{row.path}.out", Path(row.path).read_text())
        return {"out": Path(f"{row.path}.out")}

    rows = [argparse.Namespace(path="a"), pandas.Series({"path": "b"})]
    for text in "1", "22", None:
        for name in "ab":
            write(name, text) if text else os.remove(name + ".out")
        assert [result["out"].read_text() for result in sheaf.map(copy, rows, resume="v1")] == [text or "22"] * 2


def test_resume_sees_arguments_that_are_read(monkeypatch):
    def results(*argv):
        monkeypatch.setattr("sys.argv", ["main.py", *argv])
        return [next(sheaf.map(f, [0], resume=key)) for key, f in (("a", lambda x: sys.argv[1]), ("b", lambda x: os.urandom(8)))]

    first = results("1")
    assert results("2") == ["2", first[1]]


def test_files_are_listed_once():
    write("b.txt")
    write("c.txt")
    files = sheaf.files([Path("*.txt")])
    results = list(sheaf.map(lambda path: open("a" + path, "w").close() or path, files))
    assert list(files) == results == ["b.txt", "c.txt"]
    with pytest.raises(TypeError, match="globs, paths and URLs"):
        sheaf.files([1])


def test_exceptions_come_back_unchanged():
    class NotFound(KeyError):
        def __init__(self, name):
            super().__init__(f"no such user: {name}")

    class Disk(OSError):
        def __init__(self, *, path):
            super().__init__(errno.ENOSPC, "full", path)
            self.free = 0

    def fail(error):
        raise error

    errors = [NotFound("bob"), Disk(path="/a"), UnicodeDecodeError("utf-8", b"x", 0, 1, "why")]
    for want, failure in zip(errors, sheaf.map(fail, errors, errors="return"), strict=True):
        vars(failure.error).pop("__notes__", None)
        assert (type(failure.error), str(failure.error), vars(failure.error)) == (type(want), str(want), vars(want))


def test_state_behind_lazy_imports():
    """With Python 3.15, workers silently used the values of their own import. Earlier versions import at once."""
    lazy = "lazy " if sys.version_info >= (3, 15) else ""
    write("config.py", "RATE = 1")
    write("tool.py", f"""
        {lazy}import config as settings
        {lazy}import helpers
        def work(x):
            return x * settings.RATE, x * helpers.config.RATE
        """)
    write("helpers.py", f"{lazy}import config")
    for rate in 7, 8:
        assert run_script(f"""
            {lazy}import config, tool
            import sheaf
            config.RATE = {rate}
            print(*sheaf.map(lambda x: tool.work(x), [1], resume="v1"))
            """) == f"({rate}, {rate})\n"


def test_unused_lazy_imports_do_not_run():
    write("unused.py", "raise SystemExit")
    write("tool.py", "lazy import unused\nlazy import missing\nRATE = 1" if sys.version_info >= (3, 15) else "RATE = 1")
    assert run_script("""
        import sheaf, tool
        tool.RATE = 2
        print(*sheaf.map(lambda x, module=tool: x * getattr(module, "RA" + "TE"), [1]))
        """) == "2\n"
