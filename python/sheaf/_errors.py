"""Exceptions, and how messages name items."""

import reprlib
from typing import Any


class SheafError(Exception):
    """Sheaf could not do what was requested."""


class CrashError(SheafError):
    """The process of a call ended before the call did."""


class OutOfMemoryError(CrashError):
    """A call was killed for its use of memory."""


class TaskTimeoutError(CrashError):
    """A call was killed after `timeout`."""


class RunFailed(SheafError):
    """A run has failed or was cancelled."""


class RemoteTraceback(Exception):
    """The `__cause__` of an exception that a call raised: its item, and the traceback from the worker."""


class Failure:
    """What `map` yields for a failed item with errors="return"."""

    def __init__(self, index: int, item: Any, error: BaseException) -> None:
        self.index, self.item, self.error = index, item, error

    def __repr__(self) -> str:
        return f"Failure(index={self.index}, item={short(self.item)}, error={self.error!r})"


class _Repr(reprlib.Repr):
    def repr_bytes(self, value: Any, level: int) -> str:
        """The base class would build the whole repr first."""
        return self.repr_instance(value if len(value) <= self.maxother else value[:self.maxother] + value[-self.maxother:], level)

    repr_bytearray = repr_bytes


_repr = _Repr()
_repr.maxstring, _repr.maxother = 300, 200


def short(value: object) -> str:
    """Returns a repr that fits in a message."""
    return _repr.repr(value)
