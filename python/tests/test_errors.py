import ctypes
import os
import pickle
import sys
import threading
import time
import traceback

import pytest

import sheaf
from conftest import processes, run_script, write
from sheaf import _agent


def make_function():
    class Odd(Exception):
        def __init__(self, a, b):
            super().__init__(f"{a} and {b}")

    def work(item):
        if item == "raise":
            raise KeyError("the key")
        if item == "odd":
            raise Odd(1, 2)
        if item == "segfault":
            ctypes.string_at(0)
        if item == "exit":
            os._exit(0)
        if item == "memory":
            data = b"x" * (400 << 20)
            time.sleep(data[0])
        if item == "import":
            import missing_on_the_node  # noqa: F401
        return threading.Lock() if item == "lock" else item

    return work


FAILURES = {"raise": ("KeyError", 'raise KeyError("the key")|in work'), "odd": ("Odd", "1 and 2"),
            "segfault": ("CrashError", "SIGSEGV"), "exit": ("CrashError", "exit"), "memory": ("OutOfMemoryError", "memory="),
            "import": ("ModuleNotFoundError", "python=True"), "lock": ("PicklingError", "cannot pickle the result")}


def describe(error):
    return "".join(traceback.format_exception(error))


def test_failures_name_their_item(on):
    names = [name for name in FAILURES if name != "memory" or on in ("local", "slurm")]  # the other nodes have no cgroups
    items = [item for name in names for item in (name, name.upper())]
    results = list(sheaf.map(make_function(), items, on=on, errors="return", batch_size=4, memory="200M"))
    assert results[1::2] == items[1::2]
    for index, failure in list(enumerate(results))[::2]:
        kind, texts = FAILURES[items[index]]
        assert (failure.index, failure.item, type(failure.error).__name__) == (index, items[index], kind)
        assert f"item {index} ({items[index]!r})" in describe(failure.error)
        assert any(text in describe(failure.error) for text in texts.split("|"))


@pytest.mark.parametrize("item", ["raise", "segfault"])
def test_earlier_results_come_before_the_exception(item):
    results = sheaf.map(make_function(), ["a", "b", item, "c"], batch_size=4)
    assert (next(results), next(results)) == ("a", "b")
    with pytest.raises(KeyError if item == "raise" else sheaf.CrashError):
        next(results)
    assert processes() == []


def test_timeout():
    with pytest.raises(sheaf.TaskTimeoutError, match=r"(?s)item 0 \(1000\).* timeout="):
        list(sheaf.map(time.sleep, [1000], timeout=0.1))


def test_conflict_names_the_items(on):
    def write_log(item):
        with open("log", "w") as file:
            file.write(item)

    errors = [str(failure.error) for failure in sheaf.map(write_log, "ab", on=on, errors="return") if failure]
    in_place = on in ("local", "slurm")
    assert ["item 0" in error and "item 1" in error and ".sheaf" not in error for error in errors] == ([] if in_place else [True])


def test_retries():
    def flaky(item):
        if not os.path.exists(item):
            os.mkdir(item)
            os._exit(1) if item == "crash" else 1 / 0
        return item

    assert list(sheaf.map(flaky, ["crash", "raise"], retries=1)) == ["crash", "raise"]


def test_exit_is_no_success():
    with pytest.raises(sheaf.SheafError, match=r"item 0 \(0\) raised SystemExit"):
        list(sheaf.map(sys.exit, [0]))


def test_unpicklable_argument():
    with pytest.raises(pickle.PicklingError, match=r"item 1 \(<unlocked"):
        sheaf.map(str, [1, threading.Lock()])


def test_missing_module_of_the_function(on):
    write("gone.py", "def work(item): pass")
    stdout = run_script(f"""
        import os, sheaf, gone, traceback
        os.remove("gone.py")
        try:
            list(sheaf.map(gone.work, ["first"], on={on!r}, errors="return"))
        except ModuleNotFoundError as error:
            print(error.__cause__)
        """)
    assert "item 0 ('first')" in stdout and "No module named 'gone'" in stdout


def test_other_version_of_python(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(sys, "version_info", (3, 99, 0))
        results = sheaf.map(os.mkdir, ["ran"], errors="return")
    with pytest.raises(sheaf.SheafError, match="but the caller has 3.99"):
        list(results)
    assert not os.path.exists("ran")


def test_crash_at_the_start():
    class Model:
        def __init__(self):
            os._exit(7)

        def __call__(self, item):
            pass

    with pytest.raises(sheaf.SheafError, match="worker"):
        list(sheaf.map(Model, [1]))


@pytest.mark.parametrize("items, options, message", [
    ([1], dict(on="moon"), "moon"), ([1], dict(o="out"), "-o cannot"),
    ([1], dict(gpus=99), "gpu"), ([1], dict(interpreter="python0"), "python0"), (sheaf.files("*.none"), {}, r"\*.none")])
def test_invalid_options(items, options, message):
    with pytest.raises(sheaf.SheafError, match="(?i)" + message):
        list(sheaf.map(str, items, **options))


def test_calls_that_write_one_file(on):
    def append(k):
        with open("rows.csv", "a") as file:
            file.write(str(k))

    results = sheaf.map(append, range(2), on=on, batch_size=1, jobs=1)
    if on in ("local", "slurm"):
        assert list(results) == [None, None]
    else:
        with pytest.raises(sheaf.SheafError, match="different content.*\nwrite a file for each item"):
            list(results)


def test_advice_names_the_keyword():
    assert _agent.advice("send it with -with, or with -with PATH") == "send it with with_=, or with with_=PATH"
