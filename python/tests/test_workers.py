"""What all workers have in common, and what each has for itself."""

import functools
import os
import shutil
import sys
from pathlib import Path

import cloudpickle
import pytest

import sheaf
from conftest import resumer, run_script, start_script, write


def test_seeds():
    write("seeds.py", "import random\nrandom.seed(1)")
    write("weights.py", "import random\nW = random.random()")
    run_script("""
        import random, sheaf
        class Model:
            def __init__(self):
                import seeds
                self.w = random.random()
            def __call__(self, _):
                return self.w, random.random()
        def lazy(seed):
            if seed:
                random.seed(seed)
            import seeds, weights
            return weights.W, random.random()
        for function in Model, lazy:
            (w1, x1), (w2, x2) = *sheaf.map(function, [0]), *sheaf.map(function, [0])
            assert w1 == w2 == random.Random(1).random() and x1 != x2, function
        assert next(sheaf.map(lazy, [7]))[1] == random.Random(7).random()
        """)


def test_hash_seed(on, monkeypatch):
    monkeypatch.delenv("PYTHONHASHSEED", raising=False)
    assert list(sheaf.map(hash, ["a"], on=on)) == list(sheaf.map(hash, ["a"], on=on))
    assert list(sheaf.map(os.getenv, ["PYTHONHASHSEED"], on=on, env={"PYTHONHASHSEED": 5})) == ["5"]


def test_settings_of_libraries():
    write("site-packages/torch.py", """
        float32 = dtype = "float32"
        def get_default_dtype(): return dtype
        def set_default_dtype(value): globals()["dtype"] = value
        """)
    assert run_script("""
        import sys, sheaf
        sys.path.insert(0, "site-packages")
        import torch
        torch.set_default_dtype("float64")
        print(*sheaf.map(lambda _: torch.get_default_dtype(), [0]))
        """) == "float64\n"


def test_changed_directory_of_the_function():
    def work(x, model, out, here):
        (out / f"{x}.txt").write_text((model / "deep/w").read_text())
        return None, os.urandom(8)

    write("model/deep/w", "1")
    write("out/old")
    run = resumer(functools.partial(work, model=Path("model"), out=Path("out"), here=Path(".")), "ab")
    run()
    write("model/new")
    write("out/summary")
    assert run()[1] == ""
    write("model/deep/w", "100")
    assert run()[1] == "ab"


def test_unknown_keyword():
    with pytest.raises(TypeError, match="'n_jobs'\nwrite jobs=N"):
        sheaf.map(abs, [1], n_jobs=2)
    with pytest.raises(TypeError, match="'memry'\nwrite memory="):
        sheaf.map(abs, [1], memry="1G")
    with pytest.raises(TypeError, match="'resume'\nonly sheaf.map"):
        sheaf.Executor(resume="v1")
    with pytest.raises(TypeError, match="'initializer'\nset up"):
        sheaf.Executor(2, initializer=print)


def test_package_in_a_target_directory():
    shutil.copytree(os.path.dirname(cloudpickle.__file__), "lib/cloudpickle")
    write("lib/theirs-1.dist-info/RECORD", "theirs.py,,\n")
    write("lib/theirs.py")
    write("lib/mine.py")
    assert start_script("""
        import sys
        sys.path.insert(0, "lib")
        import mine, sheaf, theirs
        class Double:
            def __call__(self, x): return 2 * x
        print(*sheaf.map(Double, [1]), *map(sheaf._state.is_own, [theirs, mine]))
        """).communicate() == ("2 False True\n", "")


def test_environment_replaces_the_packages_of_the_caller(monkeypatch):
    write("environment.yml")
    write("bin/micromamba", f'#!/bin/sh\n[ $1 != create ] || exec {sys.executable} -m venv --without-pip "$5"\n')
    os.chmod("bin/micromamba", 0o755)
    monkeypatch.setenv("PATH", os.path.abspath("bin"), prepend=os.pathsep)
    for path in "site-packages/library.py", "src/own.py":
        write(path)
        monkeypatch.syspath_prepend(os.path.abspath(os.path.dirname(path)))

    def found(**options):
        return list(sheaf.map(lambda name: bool(__import__("importlib.util").util.find_spec(name)), ["library", "own"], **options))

    assert found() == [True, True]
    assert found(conda="environment.yml") == [False, True]
