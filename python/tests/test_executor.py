"""One suite for sheaf.Executor and the standard library's."""

import concurrent.futures as futures
import functools
import json
import multiprocessing
import operator
import os
import pathlib
import pickle
import subprocess
import sys
import threading
import time

import pytest

import sheaf
from conftest import run_script, wait_until, write
from sheaf._scratch import Scratch

# The default of Python 3.14, a fork server, would outlive a test.
STANDARD = functools.partial(futures.ProcessPoolExecutor, mp_context=multiprocessing.get_context("fork"))


@pytest.fixture(params=[STANDARD, sheaf.Executor, functools.partial(sheaf.Executor, timeout=600)],
                ids=["standard", "channels", "runs"])
def pool(request):
    with request.param(2) as pool:
        yield pool
        write("go")


def block(pool, name="started"):
    """Submits a call that runs until the file "go" exists."""
    return pool.submit(subprocess.call, ["sh", "-c", f"touch {name}; until [ -e go ]; do sleep 0.01; done"])


def test_results_and_exceptions(pool):
    assert pool.submit(int, "ff", base=16).result() == 255
    assert list(pool.map(operator.mul, range(100), range(200), chunksize=7)) == [x * x for x in range(100)]
    failed = pool.submit(int, "x")
    with pytest.raises(ValueError, match="invalid literal"):
        failed.result()
    assert type(failed.exception()) is ValueError and "ValueError" in str(failed.exception().__cause__)
    results = pool.map(int, ["1", "x", "3"])
    assert next(results) == 1
    pytest.raises(ValueError, next, results)
    for future in pool.submit(str, threading.Lock()), pool.submit(threading.Lock):
        assert isinstance(future.exception(), (TypeError, pickle.PicklingError))


def test_timeouts_and_as_completed(pool):
    slow = block(pool)
    wait_until(lambda: os.path.exists("started"), "start")
    quick = pool.submit(abs, -1)
    called = threading.Event()
    slow.add_done_callback(lambda future: called.set())
    assert futures.wait([slow, quick], return_when=futures.FIRST_COMPLETED) == ({quick}, {slow})
    pytest.raises(futures.TimeoutError, slow.result, 0.01)
    pytest.raises(futures.TimeoutError, list, futures.as_completed([slow, quick], 0.01))
    pytest.raises(futures.TimeoutError, list, pool.map(time.sleep, [0.2], timeout=0.01))
    completed = futures.as_completed([slow, quick])
    assert next(completed) is quick
    write("go")
    assert list(completed) == [slow] and called.wait(60)


def test_cancellation(pool):
    running = [block(pool, name) for name in "ab"]
    waiting = [pool.submit(os.mkdir, f"ran{i}") for i in range(8)]
    wait_until(lambda: os.path.exists("a") and os.path.exists("b"), "start")
    assert running[0].running() and not running[0].cancel()
    assert waiting[6].cancel() and waiting[6].cancelled()
    pytest.raises(futures.CancelledError, waiting[6].result)
    assert not any(future.done() for future in waiting[:6])  # both workers are busy
    write("go")
    assert futures.wait(running + waiting).not_done == set()
    assert [os.path.exists(f"ran{i}") for i in range(8)] == [i != 6 for i in range(8)]


def test_shutdown_waits(pool):
    calls = [pool.submit(time.sleep, 0.02) for _ in range(6)]
    pool.shutdown()
    assert all(future.done() and future.result() is None for future in calls)
    pytest.raises(RuntimeError, pool.submit, abs, 1)
    pool.shutdown()


def test_shutdown_cancels(pool):
    calls = [block(pool, f"started{i}") for i in range(10)]
    wait_until(lambda: os.path.exists("started0"), "start")
    threading.Thread(target=lambda: (wait_until(calls[-1].cancelled, "cancellation"), write("go"))).start()
    pool.shutdown(cancel_futures=True)
    assert calls[0].result() == 0 and calls[-1].cancelled()


@pytest.mark.parametrize("kind", ["concurrent.futures.ProcessPoolExecutor", "sheaf.Executor"])
def test_exit_waits(kind):
    run_script(f"""
        import concurrent.futures, multiprocessing, os, sheaf
        multiprocessing.set_start_method("fork")
        try:
            {kind}(0)
        except ValueError:
            pool = {kind}(1)
            pool.submit(os.system, "sleep 0.1; touch ran")
        """)
    assert os.path.exists("ran")


def test_crash_fails_only_its_future(on):
    with sheaf.Executor(2, on=on) as pool:
        crash, others = pool.submit(os._exit, 9), [pool.submit(abs, -x) for x in range(5)]
        assert type(crash.exception()) is sheaf.CrashError and "_exit(9)" in str(crash.exception())
        assert [future.result() for future in others] == list(range(5))


def test_workers_stay_warm():
    with sheaf.Executor(1) as pool:
        assert len({pool.submit(os.getpid).result() for _ in range(3)}) == 1


def test_size_and_proxies_are_as_with_the_standard_library():
    assert run_script("""
        import multiprocessing.managers, sheaf
        if __name__ == "__main__":
            multiprocessing.set_start_method("spawn")  # the path of a fork server's socket would be too long
            with sheaf.Executor(3) as pool, multiprocessing.managers.SyncManager(("127.0.0.1", 0)) as manager:
                progress = manager.Queue()
                pool.submit(progress.put, "done").result()
                print(pool._max_workers, progress.get())
        """) == "3 done\n"


def test_path_of_windows_arrives_as_a_path():
    if sys.version_info < (3, 12):  # only Windows creates them
        path = pathlib.PureWindowsPath("data\\a.txt")
        path.__class__ = pathlib.WindowsPath
    else:
        path = object.__new__(pathlib.WindowsPath)
        path.__init__("data\\a.txt")
    with sheaf.Executor(1) as pool:
        assert pool.submit(lambda path: path, path).result() == pathlib.Path("data/a.txt")


def test_directories_of_the_interpreter_do_not_travel(monkeypatch, work):
    for name in "python/DLLs", "own":
        (work / name).mkdir(parents=True)
    monkeypatch.setattr(sys, "base_prefix", str(work / "python"))
    monkeypatch.setattr(sys, "path", [str(work / name) for name in ("own", "python", "python/DLLs")])
    scratch = Scratch(local=False, shared=False)
    scratch.write_task([], resume=False)
    task = json.loads(pathlib.Path(scratch.path("lib/task.json")).read_text())
    scratch.remove()
    assert task["path"] == ["own"]


def test_every_future_ends_without_descriptors():
    assert run_script("""
        import concurrent.futures, contextlib, os, resource, time, sheaf
        resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256))
        with sheaf.Executor(8) as pool:
            pool.submit(abs, -1).result()
            held = [open(os.devnull) for _ in range(246 - len(os.listdir("/proc/self/fd")))]
            futures = []
            with contextlib.suppress(OSError, RuntimeError):
                for _ in range(8):
                    futures.append(pool.submit(time.sleep, 0.2))
        print(bool(futures), len(concurrent.futures.wait(futures, 0).not_done))
    """) == "True 0\n"
