"""The calls of an Executor on their way from a queue to their futures."""

import contextlib
import os
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, NamedTuple, Protocol

from . import _worker
from ._errors import SheafError
from ._session import Event, Session, load_error, unloadable


class Call(NamedTuple):
    future: "Future[Any]"
    function: str  # its name
    name: str  # with the arguments
    file: str  # below the scratch directory
    loads: Callable[[bytes], Any]  # for its result


class Source(Protocol):
    """Where the calls come from."""

    def count_slots(self) -> int:
        """Returns how many calls may run at a time."""

    def take(self, fits: Callable[[Call], bool]) -> Call | None:
        """Removes the first call from the queue, if it fits. It can then no longer be cancelled."""


def resolve(session: Session, call: Call, result: str) -> None:
    """Completes the future of a call that has returned or raised, and removes its files."""
    record, = session.read_result(result)
    _set_outcome(call, record)
    os.remove(session.scratch.path("results", result))
    remove(session, call)


def _set_outcome(call: Call, record: _worker.Record) -> None:
    if record.status != _worker.RETURNED:
        return call.future.set_exception(load_error(record, call.name, call.loads))
    try:
        value = call.loads(record.payload)
    except Exception as error:
        return call.future.set_exception(unloadable(call.name, error))
    call.future.set_result(value)


def fail(session: Session, call: Call, error: SheafError) -> None:
    call.future.set_exception(error)
    remove(session, call)


def abandon(session: Session, call: Call, done: Event) -> None:
    """Fails a call whose run has ended before it."""
    fail(session, call, SheafError(f"{call.name}: {done.get('error', 'its run has ended without it')}"))


def remove(session: Session, call: Call) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.remove(session.scratch.path(call.file))
