"""Forked children, and iterators and executors that are left to the garbage collector."""

import json
import os
import sys
import types
from pathlib import Path

import pytest

import sheaf
from conftest import processes, run_script, start_script, wait_until, write


def test_child_of_a_call():
    def work(x):
        if not (pid := os.fork()):
            return sys.exit(x) if x else None
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])

    assert list(sheaf.map(work, range(4), batch_size=4, timeout=20)) == [0, 1, 2, 3]


def test_child_of_the_caller():
    assert run_script("""
        import os, sheaf, sys, time
        def work(x):
            while x and not os.path.exists("go"):
                time.sleep(0.01)
            return x
        results, pool = sheaf.map(work, range(3), resume="v1"), sheaf.Executor(1)
        next(results)
        if not os.fork():
            print(pool.submit(abs, -5).result(20))
            try:
                next(results)
            except sheaf.SheafError as error:
                print("forked" in str(error))
            sys.exit()
        os.wait()
        open("go", "w").close()
        print(*results, pool.submit(abs, -6).result())
        """) == "5\nTrue\n1 2 6\n"


def test_child_keeps_no_tasks_alive():
    process = start_script("""
        import os, sheaf, time
        results = sheaf.map(os.system, ["touch started; sleep 1000"])
        if os.fork():
            open("forked", "w").close()
        while not os.path.exists("go"):
            time.sleep(0.01)
        os._exit(0)
        """)
    try:
        wait_until(lambda: Path("started").exists() and Path("forked").exists(), "start")
        process.kill()
        wait_until(lambda: all(b"main.py" in command for command in processes()), "end of the tasks")
    finally:
        write("go")
        process.communicate()


def test_iterator_that_the_reader_collects(monkeypatch):
    def loads(line):
        if held and b'"stdout"' in line:  # more output follows than a pipe holds
            held.clear()
        return json.loads(line)

    held = []
    monkeypatch.setattr("sheaf._session.json", types.SimpleNamespace(dumps=json.dumps, loads=loads))
    results = sheaf.map(lambda x: x and os.system("until [ -e go ]; do sleep 0.01; done; seq 500000"), range(2))
    next(results)
    held.append(results)
    del results
    write("go")
    wait_until(lambda: not processes(), "end of the run")


def test_dropped_executor():
    future = sheaf.Executor(1).submit(abs, -1)
    assert future.result() == 1
    wait_until(lambda: not processes(), "end of the workers")


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_child_that_is_a_new_interpreter(method, on):
    write("numbers_of_mine.py", "def double(x): return 2 * x")
    assert run_script(f"""
        import concurrent.futures, multiprocessing, numbers_of_mine, sheaf, tempfile
        def work(x):
            tempfile.tempdir = "/tmp"  # this test's own directory is too long for the path of a socket
            with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context({method!r})) as pool:
                return pool.submit(numbers_of_mine.double, x).result()
        print(*sheaf.map(work, [1, 2], on={on!r}))
        """) == "2 4\n"
