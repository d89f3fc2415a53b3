"""The tests use a real agent. Those of other targets get them from e2e/python, which also starts the cluster."""

import os
import subprocess
import sys
import textwrap
import time
import uuid
from pathlib import Path

import pytest

import sheaf

MARKER = "SHEAF_PYTHON_TEST"


def pytest_addoption(parser):
    parser.addoption("--on", action="append", help="a target for the tests that take one; default: local")
    parser.addoption("--seeds", type=int, default=2, help="the number of random maps of test_oracle.py")


def pytest_generate_tests(metafunc):
    if "seed" in metafunc.fixturenames:
        first = (max(int(os.environ.get("RAPID_SEED", "1")), 1) - 1) << 20  # as in the Go package internal/testkit/seeded
        metafunc.parametrize("seed", range(first, first + metafunc.config.getoption("seeds")))
    if "on" in metafunc.fixturenames:
        metafunc.parametrize("on", metafunc.config.getoption("on") or ["local"])


def wait_until(condition, what):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, f"got no {what}, want it"
        time.sleep(0.01)


def processes():
    """Returns the command lines of the processes that this test has started, directly or not."""
    found = []
    for path in Path("/proc").glob("[0-9]*"):
        try:
            if f"{MARKER}={os.environ[MARKER]}".encode() in (path / "environ").read_bytes():
                found.append((path / "cmdline").read_bytes().replace(b"\0", b" "))
        except OSError:
            pass
    return found


@pytest.fixture(autouse=True)
def work(tmp_path, monkeypatch):
    """Gives each test a working directory and a state directory, and checks that it leaves no process and no hidden file."""
    for name in "work", "tmp":
        (tmp_path / name).mkdir()
    monkeypatch.chdir(tmp_path / "work")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("TMPDIR", str(tmp_path / "tmp"))
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "tmp"))
    monkeypatch.setenv(MARKER, str(uuid.uuid4()))
    yield tmp_path / "work"
    wait_until(lambda: not processes(), f"end of {processes()}")
    assert list(tmp_path.glob("*/.sheaf-*")) == []


def write(name, text=""):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(textwrap.dedent(text))


def start_script(text):
    write("main.py", text)
    return subprocess.Popen([sys.executable, "main.py"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def run_script(text):
    process = start_script(text)
    stdout, stderr = process.communicate()
    assert process.returncode == 0, stderr
    return stdout


def resumer(function, items, **options):
    """Returns a function that resumes a map with one worker, and returns its values and the items that have run, as one string.

    A call returns a value and random bytes. Those tell a new result from a kept one.
    """
    def run(**more):
        results = list(sheaf.map(function, items, **{"resume": "v1", "jobs": 1, **options, **more}))
        results = [(type(result.error), os.urandom(8)) if isinstance(result, sheaf.Failure) else result for result in results]
        ran = [item for item, (_, token) in zip(items, results, strict=True) if token not in seen]
        seen.update(token for _, token in results)
        return [value for value, _ in results], "".join(map(str, ran))

    seen = set()
    return run
