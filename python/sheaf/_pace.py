"""When a worker may make its next attempt. It has a copy of this module, which therefore needs only the standard library."""

from __future__ import annotations

import math
import time

# The delay before a retry doubles from the first to the last, like that of `agent run -retries`.
_FIRST_DELAY, _MAX_DELAY = 1, 60
_SECONDS = {"s": 1, "m": 60, "h": 3600}
# A call may begin this late without delaying the following ones. It covers the imprecision of sleep.
_MAX_CATCH_UP = 0.005


def parse_rate(rate: object) -> float:
    """Returns the calls per second of a rate such as "20/s"."""
    number, _, unit = str(rate).partition("/")
    try:
        per_second = float(number) / _SECONDS[unit]
    except (ValueError, KeyError):
        per_second = math.nan
    if not 0 < per_second < math.inf:
        raise ValueError(f'rate={rate!r}: write a number of calls for each second, minute or hour, such as "20/s", "100/m" or "500/h"')
    return per_second


def back_off(failures: int) -> None:
    time.sleep(min(_FIRST_DELAY * 2 ** (failures - 1), _MAX_DELAY))


class Pacer:
    """Spaces the calls of one worker."""

    def __init__(self, interval: float) -> None:
        self._interval = interval
        self._next = -math.inf

    def wait(self) -> None:
        if not self._interval:
            return
        time.sleep(max(self._next - time.monotonic(), 0))
        now = time.monotonic()
        if now - self._next > _MAX_CATCH_UP:
            self._next = now
        self._next += self._interval
