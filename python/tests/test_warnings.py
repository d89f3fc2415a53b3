"""Warnings that appear when they apply, and only then."""

import functools
import random
from pathlib import Path

import pytest

import sheaf
from conftest import start_script, write
from sheaf import _agent
from sheaf._state import Survey


def test_changed_file_of_the_function(capsys):
    def scale(x, rate, log):
        log.write_text(log.read_text() + "x")
        return x * int(rate.read_text())

    def run(key, items):
        results = list(sheaf.map(functools.partial(scale, rate=Path("rate"), log=Path("log")), items, resume=key, quiet=True, jobs=1))
        return results, capsys.readouterr().err

    write("rate", "1")
    write("log")
    assert run("v1", [1]) == ([1], "")
    assert run("v1", [1, 2]) == ([1, 2], "")
    assert Path("log").read_text() == "xx"
    write("rate", "100")
    assert run("v1", [1, 2]) == ([100, 200], "items that depend on files that have changed run again: ['rate']\n")
    assert run("v1", [1, 2]) == ([100, 200], "")
    assert Path("log").read_text() == "xxxx"


def test_filled_variable(capsys):
    squares = {}

    def fill(x):
        squares[x] = x * x

    def cache(x):
        if x not in squares:
            squares[x] = x * x

    for function, want in (fill, 1), (cache, 0), (lambda x: squares.setdefault(x, x), 0):
        list(sheaf.map(function, range(4), jobs=2))
        assert capsys.readouterr().err.count("adds to squares") == want


def test_filled_elements(capsys):
    out = [0, 0]

    def fill(i):
        out[i] = 1

    def add(i):
        out[i] += 1

    def read(i):
        own = {}
        own[i] = out[i]

    def index(i):
        own = {}
        own[out[i]] = i

    def returns(i):
        out[i] = 1
        return i

    for function, want in (fill, 1), (add, 1), (read, 0), (index, 0), (returns, 0):
        list(sheaf.map(function, range(2)))
        assert capsys.readouterr().err.count("stores into out") == want, function


def test_changed_file_in_a_directory_of_the_function(capsys):
    def copy(name):
        return Path("out", name).write_text(str(int(Path("in", name).read_text())))

    def run():
        list(sheaf.map(copy, ["a", "b"], resume="v1", quiet=True, errors="return"))
        return capsys.readouterr().err

    for name, text in ("in/a", "1"), ("in/b", "bad"), ("out/a", ""):
        write(name, text)
    assert run() == ""
    write("in/b", "2")
    assert run() == run() == ""
    write("in/a", "100")
    assert (run(), Path("out/a").read_text()) == ("items that depend on files that have changed run again: ['in/a']\n", "100")


def test_one_warning_for_an_imported_object():
    write("config.py", "import threading, types\nsettings = types.SimpleNamespace(rate=1, lock=threading.Lock())")
    write("core.py", "import config\nfrom config import settings\ndef rate(x): return settings.rate, config.settings.rate")
    script = "import core, sheaf\ncore.settings.rate = 2\nlist(sheaf.map(core.rate, [1]))"
    assert start_script(script).communicate()[1].count("settings does not have the caller's value") == 1


def test_generator_of_a_model(capsys):
    model = type("Model", (), {"__module__": "sklearn.example"})()
    model._random_state = rng = random.Random(0)
    for function, warns in [(lambda x: model.predict(x), False), (lambda x: model.fit(x).predict(x), True),
                            (lambda x: model.predict(rng.random()), True)]:
        sheaf._show.warned.clear()
        Survey().dump_function(function)
        assert ("same numbers" in capsys.readouterr().err) == warns


@pytest.mark.parametrize("edited, want", [("ab", False), ("a", True)])
def test_note_about_edited_items(edited, want, capsys):
    for name in "ab":
        write(name)
    list(sheaf.map(lambda path: path in edited and Path(path).write_text("x"), sheaf.files("a", "b"), resume="v1"))
    assert ("touch them before you resume" in capsys.readouterr().err) == want


def test_advice_names_the_keyword():
    assert _agent.advice("send it with -with, or with -with PATH") == "send it with with_=, or with with_=PATH"
