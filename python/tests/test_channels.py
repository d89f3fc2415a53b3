"""Calls that go directly to workers on this machine."""

import atexit
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest

import sheaf
from conftest import wait_until
from sheaf import _channels, _executor


def test_calls_share_a_run():
    with sheaf.Executor(1) as pool:
        assert len({future.result() for future in [pool.submit(os.getenv, "SHEAF_JOB_ID") for _ in range(50)]}) == 1


def test_output_precedes_the_result(capfd):
    with sheaf.Executor(1) as pool:
        for i in range(20):
            pool.submit(os.system, f"echo out {i}; echo err {i} >&2").result()
            assert capfd.readouterr() == (f"out {i}\n", f"err {i}\n")


def test_long_output_and_a_stream_that_is_opened_again(capfd):
    with sheaf.Executor(1) as pool:
        pool.submit(os.system, "seq 100000; echo end > /dev/stdout").result()
        assert capfd.readouterr().out.split() == [*map(str, range(1, 100_001)), "end"]


def test_output_of_a_child_after_its_call(capfd):
    with sheaf.Executor(1) as pool:
        pool.submit(os.system, "(until [ -e go ]; do sleep 0.01; done; echo late; touch printed) &").result()
        Path("go").touch()
        wait_until(lambda: os.path.exists("printed"), "output")
    assert capfd.readouterr().out == "late\n"


def test_crash_has_only_the_stderr_of_its_call(capfd):
    with sheaf.Executor(1) as pool:
        pool.submit(os.system, "echo earlier >&2").result()
        error = pool.submit(subprocess.call, "echo cause >&2; kill -9 $PPID", shell=True).exception()
        assert type(error) is sheaf.CrashError and str(error.__cause__) == "the end of its stderr:\ncause"
        assert pool.submit(abs, -1).result() == 1
    assert capfd.readouterr().err == "earlier\ncause\n"


def test_death_of_an_idle_worker_fails_no_call():
    with sheaf.Executor(1) as pool:
        pid = pool.submit(os.getpid).result()
        os.kill(pid, signal.SIGSTOP)
        wait_until(lambda: Path(f"/proc/{pid}/stat").read_text().split()[2] == "T", "stop")
        future = pool.submit(os.getpid)
        wait_until(future.running, "start")
        os.kill(pid, signal.SIGKILL)
        assert future.result() != pid


def test_worker_outlasts_a_pause_and_exits_in_order(monkeypatch):
    monkeypatch.setattr(_executor, "_IDLE_SECONDS", 0.001)
    with sheaf.Executor(1) as pool:
        pool.submit(lambda: bool(atexit.register(os.mkdir, os.path.abspath("exited")))).result()
        seen = set()
        for i in range(40):
            seen.add(pool.submit(lambda: (os.getpid(), os.environ["SHEAF_JOB_ID"])).result())
            time.sleep(i % 8 / 1000)  # calls meet the end of a channel at each of its steps
    assert len({pid for pid, _ in seen}) == 1 < len(seen) and os.path.exists("exited")


def test_worker_that_cannot_start():
    with sheaf.Executor(1, interpreter="false") as pool, pytest.raises(sheaf.SheafError, match="abs.*failed to start"):
        pool.submit(abs, -1).result()


@pytest.mark.parametrize("options", [{"on": "slurm"}, {"timeout": 1}, {"retries": 1}, {"memory": "1G"}, {"gpus": 1}, {"jobs": 257}])
def test_options_that_need_a_partition_for_each_call(options):
    assert _channels.supports({"on": None, "jobs": 256, "timeout": None}) and not _channels.supports(options)
