"""Where a map differs from a loop it says so, and only there."""

import ast
import importlib
import os
import random
import re
import sys

import sheaf
from conftest import run_script, start_script, write


def test_script_variables(on, monkeypatch):
    for mode in "fast", "exact":
        monkeypatch.setenv("SOURCE", mode)
        assert run_script(f"""
            import os
            os.environ["MODE"] = os.environ["SOURCE"]
            import sheaf
            print(*sheaf.map(os.getenv, ["MODE"], on={on!r}, resume="v1"))
            """) == mode + "\n"


def test_what_stays_behind_is_named(on, monkeypatch):
    monkeypatch.setenv("MODE", "fast")
    write(".gitignore", "stop.txt")
    write("stop.txt")
    stdout, stderr = start_script(f"""
        import os, sheaf
        with sheaf.Executor(on={on!r}) as pool:
            for call in [lambda: os.path.exists("stop.txt"), lambda: os.getenv("MODE")] * 2:
                future = pool.submit(call)
                print(repr(str(future.exception() or future.result())))
        """).communicate()
    results = list(map(ast.literal_eval, stdout.splitlines()))
    if on in ("local", "slurm"):
        assert results == ["True", "fast"] * 2, stderr
    else:
        assert [re.findall(r"(?:with_|env)=\[.*?\]", text) for text in results] == [["with_=['stop.txt']"], ['env=["MODE"]']] * 2, stdout


def test_unused_map(capsys):
    sheaf.map(abs, [1]).close()
    next(sheaf.map(abs, [1, 2]))
    assert capsys.readouterr().err == ""
    process = start_script("""
        import sheaf, time
        sheaf.map(time.sleep, [3600]).close()
        next(sheaf.map(time.sleep, [0, 3600], batch_size=1))
        sheaf.map(print, ["unused"])
        """)
    assert process.communicate(timeout=60) == ("unused\n", "")


def test_pool_in_a_worker():
    _, stderr = start_script("""
        import multiprocessing, sheaf
        def square(x): return x * x
        def work(x):
            with multiprocessing.Pool(1) as pool:
                return pool.map(square, [x])
        list(sheaf.map(work, [1]))
        """).communicate()
    assert "move that to a module" in stderr


def test_no_false_warnings(monkeypatch, capsys):
    write("lazy.py", """
        _MODEL = None
        def get(x):
            global _MODEL
            _MODEL = _MODEL or bytes(5 << 20)
            return _MODEL[x]
        """)
    monkeypatch.syspath_prepend(os.getcwd())
    get, rng = importlib.import_module("lazy").get, random.Random()

    def work(x):
        rng.seed(x)
        return rng.random(), get(x)

    want = [work(1), work(2)]
    assert list(sheaf.map(work, [1, 2])) == want
    assert "warning" not in capsys.readouterr().err
    del sys.modules["lazy"]
