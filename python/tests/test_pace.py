"""rate=, and the delay before a retry."""

import time
import types

import pytest

import sheaf
from conftest import run_script, write
from sheaf import _pace


def test_calls_keep_their_distance():
    starts = list(sheaf.map(lambda _: time.monotonic(), range(8), rate="20/s", jobs=1))
    assert starts[-1] - starts[0] > 6 / 20


def test_workers_share_the_rate():
    with sheaf.Executor(2, rate="20/s") as executor:
        starts = sorted(future.result() for future in [executor.submit(time.monotonic) for _ in range(10)])
    assert starts[-1] - starts[0] > 7 / 20


@pytest.mark.parametrize("rate", [20, "20", "0/s", "-1/m", "nan/s", "inf/s", "1/d"])
def test_invalid_rate(rate):
    with pytest.raises(ValueError, match="rate="):
        sheaf.map(abs, [1], rate=rate)


def test_delay_doubles_up_to_a_minute(monkeypatch):
    delays = []
    monkeypatch.setattr(_pace, "time", types.SimpleNamespace(sleep=delays.append))
    for failures in range(1, 9):
        _pace.back_off(failures)
    assert delays == [1, 2, 4, 8, 16, 32, 60, 60]


@pytest.mark.parametrize("timeout", [None, 30])
def test_retry_waits_and_raises_the_last_exception(timeout):
    def fail(_):
        with open("attempts", "a") as file:
            print(time.monotonic(), file=file)
        raise KeyError("refused")

    with pytest.raises(KeyError, match="refused"):
        list(sheaf.map(fail, [1], retries=1, timeout=timeout))
    with open("attempts") as file:
        first, second = map(float, file)
    assert second - first >= 0.5


def test_loading_is_no_part_of_the_distance():
    write("slow.py", "import time; time.sleep(0.3)\ndef start(): return time.monotonic()")
    assert run_script("""
        import sheaf, slow
        with sheaf.Executor(1, rate="4/s") as executor:
            first, second = [future.result() for future in [executor.submit(slow.start) for _ in range(2)]]
        print(second - first > 0.2)
        """) == "True\n"
