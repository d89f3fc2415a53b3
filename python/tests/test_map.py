import functools
import itertools
import os
import shutil
import signal
import time
from pathlib import Path

import pytest

import sheaf
from conftest import processes, run_script, start_script, wait_until, write
from sheaf._digests import identify


def test_script(on):
    """Closures, the script's classes, the project's modules, prints, large values and odd file names."""
    write("helper.py", "def double(x): return 2 * x")
    names = ["data/-a b.txt", "data/b\n.txt", "data/" + os.fsdecode(b"c\xff.txt")]
    for name in names:
        write(name, ascii(name))
    stdout = run_script(f"""
        import dataclasses, sheaf, helper
        @dataclasses.dataclass
        class Point:
            x: int
        def adder(n):
            def add(p):
                if p.x % 100 == 0:
                    print("at", p.x)
                return Point(helper.double(p.x) + n), bytes(3_000_000 if p.x == 7 else 0)
            return add
        for x, (p, data) in enumerate(sheaf.map(adder(1), (Point(x) for x in range(300)), on={on!r}, batch_size=64)):
            assert (p, len(data)) == (Point(2 * x + 1), 3_000_000 if x == 7 else 0)
            if x % 100 in (0, 99):
                print("got", x)
        assert list(sheaf.map(lambda path: open(path).read(), sheaf.files("data/*"), on={on!r}, batch_size=2)) == {[*map(ascii, names)]}
        """)
    assert stdout.splitlines() == ["at 0", "got 0", "got 99", "at 100", "got 100", "got 199", "at 200", "got 200", "got 299"]


@pytest.mark.parametrize("count", [0, 1, 20_000])
def test_each_result_once(count):
    assert list(sheaf.map(str, range(count))) == [str(i) for i in range(count)]


def test_unordered():
    def first_waits(x):
        while x == 0 and not os.path.exists("go"):
            time.sleep(0.01)
        return x

    results = sheaf.map(first_waits, range(5), ordered=False, jobs=2)
    assert sorted(itertools.islice(results, 4)) == [1, 2, 3, 4]
    write("go")
    assert list(results) == [0]


def test_class_is_instantiated_once_for_each_worker():
    class Model:
        def __init__(self):
            self.id = os.urandom(8)

        def __call__(self, item):
            return self.id

    assert len(set(sheaf.map(Model, range(50), jobs=2))) <= 2


@pytest.mark.parametrize("ordered", [True, False])
def test_resume(ordered):
    def run(items, failing=(), key="v1"):
        shutil.rmtree("failing", ignore_errors=True)
        for name in failing:
            write("failing/" + name)
        write("calls")
        results = sheaf.map(work, items, resume=key, errors="return", batch_size=3, ordered=ordered)
        results = ["!" + r.item if isinstance(r, sheaf.Failure) else r for r in results]
        assert (list if ordered else sorted)(results) == (list if ordered else sorted)("!" + x if x in failing else 2 * x for x in items)
        return "".join(sorted(Path("calls").read_text()))

    def work(x):
        with open("calls", "a") as calls:
            calls.write(x)
        if Path("failing", x).exists():
            raise ValueError
        return 2 * x

    assert run("abcdeff", failing="be") == "abcdeff"
    assert run("xabcdefffy") == "befxy"
    if ordered:
        assert run("yx") == ""
        assert run("ab", key="v2") == "ab"
        write("module.py")
        assert run("ab") == ""


def test_resume_tells_functions_apart():
    def closure(n):
        return lambda x: x * n

    def functions():
        return [lambda x: x * 2, lambda x: x * 3, lambda x: x + 3, closure(2), closure(3), closure({"a", "b"}), closure([closure(2)]),
                closure([closure(3)]), functools.partial(pow, 2), functools.partial(pow, 3), abs, str, Path, Path("a").joinpath]

    first, second = ([identify(function) for function in functions()] for _ in range(2))
    assert first == second and len(set(first)) == len(first)


def test_resume_in_another_process():
    script = """
        import dataclasses, os, sheaf
        NAMES = {"a", "b", "c", "d"}
        @dataclasses.dataclass
        class Result:
            random: bytes
        def work(item):
            print(len(NAMES))
            return Result(os.urandom(8))
        result, = sheaf.map(work, [1], resume="v1")
        print(result, type(result) is Result)
        """
    first = run_script(script)
    assert first.startswith("4\nResult") and first.endswith("True\n") and run_script(script) == first


def test_resume_files():
    for name in "abc":
        write(f"data/{name}", name)

    def run():
        return list(sheaf.map(lambda path: (Path(path).read_text(), os.urandom(8)), sheaf.files("data/*"), resume="v1"))

    before = run()
    write("data/b", "new")
    after = run()
    assert (after[0], after[1][0], after[2]) == (before[0], "new", before[2])


def test_dropping_the_iterator_cancels():
    results = sheaf.map(time.sleep, [0, 1000, 1000])
    next(results)
    del results
    assert processes() == []


@pytest.mark.parametrize("call", ["list(sheaf.map(work, ['slow'], on=on))", "with sheaf.Executor(on=on) as pool: pool.submit(work, 'slow')"
                                  ".result()"], ids=["map", "executor"])
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=["Ctrl-C", "kill"])
def test_signal(call, number, work):
    process = start_script(f"""
        import os, sheaf, signal
        signal.signal(signal.SIGINT, signal.default_int_handler)
        on = "local"
        def work(item):
            os.system("touch started; sleep 1000")
        {call}
        """)
    wait_until(Path("started").exists, "start")
    process.send_signal(number)
    last = process.communicate()[1].splitlines()[-1:]
    if number == signal.SIGINT:
        assert last[0].startswith("KeyboardInterrupt") and "'slow'" in last[0]
        assert processes() == []
    else:
        wait_until(lambda: not processes(), "end of the tasks")
        assert list(work.parent.glob("tmp/.sheaf-python-*")) == []


def test_orphaned_directory_is_removed(work):
    write("../tmp/.sheaf-python-1/.gitignore")
    os.utime("../tmp/.sheaf-python-1/.gitignore", (0, 0))
    list(sheaf.map(str, []))
    assert list(work.parent.glob("tmp/.sheaf-python-*")) == []


def test_missing_binary(monkeypatch):
    monkeypatch.setenv("PATH", "")
    monkeypatch.delenv("SHEAF_AGENT", raising=False)
    monkeypatch.setattr(shutil, "which", lambda *args, **kwargs: None)  # a wheel's is found without PATH
    with pytest.raises(sheaf.SheafError, match="install the wheel"):
        sheaf.map(str, [1])


def test_several_iterables():
    eight, failure = sheaf.map(pow, [2, 0, 7], iter([3, -1]), errors="return")
    assert (eight, failure.item) == (8, (0, -1))
    assert [list(sheaf.map(lambda *args: len(args), *items, resume="v1")) for items in ([[1], [2]], [[(1, 2)]])] == [[2], [1]]
    with pytest.raises(TypeError, match=r"list\(files\)"):
        sheaf.map(pow, sheaf.files("*"), [1])
