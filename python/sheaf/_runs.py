"""Runs the calls of an Executor as partitions, so that the agent can place, limit and repeat each of them."""

from . import _futures
from ._futures import Call, Source
from ._session import Event, Session, result_of

# A slot gets as many calls as it is expected to finish in this time, which hides the cost of a run. They can no longer be cancelled.
_GATHER_MS = 250


class _Request:
    def __init__(self, calls: list[Call], slots: int) -> None:
        self.calls, self.slots = dict(enumerate(calls)), slots  # the calls that have not ended


class Runs:
    def __init__(self, session: Session, source: Source) -> None:
        self._session, self._source = session, source
        self._requests: dict[int, _Request] = {}
        self._recent: dict[str, tuple[int, float]] = {}  # by function: its calls since the executor was last idle, and their duration

    def running(self) -> list[Call]:
        return [call for request in list(self._requests.values()) for call in list(request.calls.values())]

    def is_open(self) -> bool:
        """Reports whether further events will come."""
        return bool(self._requests)

    def rest(self) -> None:
        """Does nothing: runs end by themselves."""

    def dispatch(self) -> None:
        """Gathers calls into a run on the free slots."""
        slots = self._source.count_slots()
        free = slots - sum(min(request.slots, len(request.calls)) for request in self._requests.values())
        calls: list[Call] = []
        room = float(free)  # in slots
        while call := self._source.take(lambda call: self._share(call) <= room + 1e-9):
            calls.append(call)
            room -= self._share(call)
        if calls:
            self._start(calls, free, fills_agent=self._session.local and slots == self._session.slots)
        elif not self._requests:
            self._recent.clear()

    def _share(self, call: Call) -> float:
        count, ms = self._recent.get(call.function, (1, _GATHER_MS))
        return min(max(ms / _GATHER_MS, 1 / count), 1)

    def _start(self, calls: list[Call], free: int, fills_agent: bool) -> None:
        """A run with a limit waits for the server after each call. So it gets none if the agent's own slots are the limit."""
        paths, slots = (f"{self._session.scratch.name}/{call.file}" for call in calls), min(free, len(calls))
        number = self._session.request(paths) if fills_agent else self._session.request(paths, j=slots)
        self._requests[number] = _Request(calls, slots)

    def handle(self, event: Event) -> None:
        if event["type"] == "done":
            for call in self._requests.pop(event["id"]).calls.values():
                _futures.abandon(self._session, call, event)
        elif event["type"] == "ended":
            calls, first = self._requests[event["id"]].calls, event.get("first", 0)
            call, ms = calls[first], max(event.get("duration_ms", 0), 1)
            count, mean = self._recent.get(call.function, (0, ms))
            self._recent[call.function] = count + 1, max(ms, 0.9 * mean + 0.1 * ms)
            self._session.show_logs(event)
            if "failure" in event:
                _futures.fail(self._session, call, self._session.crash(event, call.name))
            else:
                _futures.resolve(self._session, call, result_of(event))
            self._session.discard(event)
            del calls[first]

    def close(self) -> None:
        """Does nothing: the session has all files."""
