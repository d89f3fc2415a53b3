"""Hands the calls of an Executor directly to workers on this machine, since a run for each takes ten times as long as a short call.

A channel is one partition, in which a worker reads the names of calls from a FIFO. The agent still starts the worker, and reports its
crash. Only one short line is under way in a channel, so no write to a FIFO waits. The agent would deliver the log only at the end of
the partition, so the worker prints into two more FIFOs. Files would lose output to `echo > /dev/stderr`.
"""

import contextlib
import functools
import itertools
import json
import mmap
import os
import selectors
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import BrokenExecutor
from typing import IO, Any

from . import _futures, _listener
from ._futures import Call, Source
from ._session import Event, Session

# The options that concern only the worker. For any other, such as timeout, the agent may have to see each call. With gpus, a call could
# wait in a channel that gets no device.
_OPTIONS = {"on", "jobs", "cores", "env", "quiet", "rate", "python", "conda", "interpreter"}
# Each has three open files, of which a process may often have only 1,024.
_MAX_CHANNELS = 256
# The capacity of a FIFO, so one read empties it.
_FIFO_BYTES = 16 * mmap.PAGESIZE


def supports(options: Mapping[str, Any]) -> bool:
    given = {name for name, value in options.items() if value is not None}
    jobs = options.get("jobs") or os.cpu_count()
    return (options.get("on") or "local") == "local" and given <= _OPTIONS and isinstance(jobs, int) and jobs <= _MAX_CHANNELS


def _open_fifo(path: str) -> int:
    """Creates a FIFO, and opens both ends, so that neither side waits for the other to open it."""
    os.mkfifo(path, 0o600)
    return os.open(path, os.O_RDWR | os.O_NONBLOCK)


def _read_fifo(fifo: int) -> bytes:
    with contextlib.suppress(BlockingIOError):
        return os.read(fifo, _FIFO_BYTES)
    return b""


class _Log:
    """What a worker prints to one stream. It waits in a file until its call has ended."""

    def __init__(self, path: str) -> None:
        self.fifo, self._spool = _open_fifo(path), path + ".spool"
        self._lock = threading.RLock()
        self._has_data = False

    def spool(self) -> None:
        with self._lock:
            if data := _read_fifo(self.fifo):
                with open(self._spool, "ab") as file:
                    file.write(data)
                self._has_data = True

    def drain(self, read: Callable[[IO[bytes]], None]) -> None:
        """Passes on what is new, if there is any."""
        with self._lock:
            self.spool()
            if self._has_data:
                self._has_data = False
                with open(self._spool, "rb") as file:
                    os.remove(self._spool)
                    read(file)


class _Channel:
    """The files of one slot. They outlast its partitions, because the children of a call may print at any time."""

    def __init__(self, scratch: str, number: int) -> None:
        self.number = number
        self.fifo = _open_fifo(_listener.path(scratch, number, "calls"))
        self.logs = {stream: _Log(_listener.path(scratch, number, stream)) for stream in _listener.STREAMS}
        self.request = 0  # that has its partition, or 0
        self.is_ending = False
        self.has_replied = False  # in this partition
        self.call: Call | None = None
        self.result = ""  # the name of the last call's result

    def take_unread(self) -> bool:
        """Empties the FIFO, and reports whether it had a line."""
        return bool(_read_fifo(self.fifo))

    def close(self) -> None:
        os.close(self.fifo)
        for log in self.logs.values():
            os.close(log.fifo)


class Channels:
    def __init__(self, session: Session, source: Source) -> None:
        self._session, self._source = session, source
        self._channels: list[_Channel] = []
        self._numbers = itertools.count()
        self._replies = _open_fifo(session.scratch.path(_listener.REPLIES))
        self._selector = selectors.DefaultSelector()  # it notices what another thread registers
        self._selector.register(self._replies, selectors.EVENT_READ)
        self._reader = threading.Thread(target=self._read, name="sheaf", daemon=True)
        self._reader.start()

    def _read(self) -> None:
        """Reads the replies and the logs, until an empty reply."""
        try:
            while True:
                for key, _ in self._selector.select():
                    if key.data:
                        key.data.spool()
                for line in _read_fifo(self._replies).splitlines():
                    if not line:
                        return
                    self._session.events.put({"type": "reply", "result": line.decode()})
        except OSError as error:
            self._session.events.put({"type": "exit", "error": f"cannot keep what the workers print: {error}"})

    def running(self) -> list[Call]:
        return [call for channel in list(self._channels) if (call := channel.call)]

    def is_open(self) -> bool:
        """Reports whether further events will come."""
        return any(channel.request for channel in self._channels)

    def rest(self) -> None:
        """Ends the partitions without a call. Their workers are then idle for the agent, which lets them exit in order."""
        for channel in self._channels:
            if channel.request and not channel.call and not channel.is_ending:
                channel.is_ending = True
                os.write(channel.fifo, b"\n")

    def dispatch(self) -> None:
        for _ in range(self._source.count_slots() - len(self.running())):
            if not (call := self._source.take(lambda _: True)):
                return
            channel = self._choose()
            channel.call = call
            if not channel.is_ending:  # otherwise "done" follows
                self._send(channel)

    def _choose(self) -> _Channel:
        """Prefers the channels that have workers, so that no more of those start than calls run at a time."""
        free = [channel for channel in self._channels if not channel.call]
        if not free:
            return self._add()
        return min(free, key=lambda channel: (not channel.request, channel.is_ending))

    def _add(self) -> _Channel:
        channel = _Channel(self._session.scratch.root, len(self._channels))
        self._channels.append(channel)
        for log in channel.logs.values():
            self._selector.register(log.fifo, selectors.EVENT_READ, log)
        return channel

    def _send(self, channel: _Channel) -> None:
        assert channel.call
        if not channel.request:
            channel.request, channel.has_replied = self._session.request([str(channel.number)]), False
        channel.result = f"call-{next(self._numbers)}"
        line = json.dumps([self._session.scratch.path(channel.call.file), channel.result])
        os.write(channel.fifo, line.encode() + b"\n")

    def handle(self, event: Event) -> None:
        if event["type"] == "reply":
            self._handle_reply(event["result"])
        elif event["type"] == "ended":
            self._handle_end(self._find(event), event)
        elif event["type"] == "done":
            self._handle_done(self._find(event), event)

    def _find(self, event: Event) -> _Channel:
        return next(channel for channel in self._channels if channel.request == event["id"])

    def _handle_reply(self, result: str) -> None:
        """No channel waits for it if the end of its worker has overtaken it."""
        channel = next((channel for channel in self._channels if channel.result == result), None)
        if not channel or not channel.call:
            return
        self._show_logs(channel)
        call, channel.call, channel.has_replied = channel.call, None, True
        try:
            self.dispatch()  # the worker need not wait for the callbacks of the future
            _futures.resolve(self._session, call, result)
        except BaseException as error:
            if not call.future.done():
                call.future.set_exception(BrokenExecutor(f"{call.name}: {error}"))
            raise

    def _handle_end(self, channel: _Channel, ended: Event) -> None:
        """A call stays for the next partition, unless it may be why the worker has failed."""
        has_died_idle = channel.take_unread() and channel.has_replied
        is_cause = "failure" in ended and not channel.is_ending and not has_died_idle
        channel.is_ending, channel.result = True, ""
        for stream, log in channel.logs.items():
            log.drain(functools.partial(self._session.extend_log, ended, stream))
        self._session.show_logs(ended)
        if channel.call and is_cause:
            _futures.fail(self._session, channel.call, self._session.crash(ended, channel.call.name))
            channel.call = None
        self._session.discard(ended)

    def _handle_done(self, channel: _Channel, done: Event) -> None:
        has_ended = channel.is_ending and "error" not in done
        channel.take_unread()
        channel.request, channel.is_ending = 0, False
        if channel.call and has_ended:
            self._send(channel)
        elif channel.call:
            _futures.abandon(self._session, channel.call, done)
            channel.call = None

    def _show_logs(self, channel: _Channel) -> None:
        for stream, log in channel.logs.items():
            log.drain(functools.partial(self._session.show_file, stream))

    def close(self) -> None:
        """Follows the end of the workers."""
        os.write(self._replies, b"\n")
        self._reader.join()
        self._selector.close()
        try:
            for channel in self._channels:
                self._show_logs(channel)
        finally:
            os.close(self._replies)
            for channel in self._channels:
                channel.close()
