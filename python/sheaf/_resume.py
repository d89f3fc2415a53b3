"""The results that `resume` keeps, in a database that only the user can read."""

import contextlib
import datetime
import enum
import functools
import hashlib
import inspect
import os
import sqlite3
import sys
import time
import types
from collections.abc import Iterable
from typing import Any

from ._errors import SheafError
from ._scratch import is_installed
from ._worker import Record

# Like the state of `agent run`.
_MAX_UNUSED_SECONDS = 30 * 24 * 3600
_LOCK_SECONDS = 60


def _unwrap(function: object) -> object:
    while isinstance(function, functools.partial):
        function = function.func
    return function if inspect.isroutine(function) or isinstance(function, type) else type(function)


def source_files(function: object) -> list[str]:
    """Returns the user's script and the module of the function. The binary finds the other source files from these."""
    modules = sys.modules["__main__"], sys.modules.get(getattr(_unwrap(function), "__module__", ""))
    return [path for module in modules if (path := getattr(module, "__file__", None)) and not is_installed(path)]


def identify(value: Any, seen: set[int]) -> object:
    """Returns what tells a function from others with the same key, as far as that is equal in every process.

    That is its code and the plain values that travel with it. Of other objects only the type counts.
    """
    if value is None or isinstance(value, (int, float, complex, str, bytes, os.PathLike, range, enum.Enum, datetime.date)):
        return repr(value)
    if id(value) in seen:
        return ""
    seen = seen | {id(value)}
    name = [str(getattr(value, "__module__", "")), str(getattr(value, "__qualname__", ""))]
    travels = name[0] == "__main__" or "<" in name[1]  # the others are imported from source files
    parts: list[object]
    if isinstance(value, (set, frozenset)):
        return sorted(ascii(identify(member, seen)) for member in value)
    elif isinstance(value, (list, tuple, dict)):
        parts = list(value.items() if isinstance(value, dict) else value)
    elif isinstance(value, functools.partial):
        parts = [value.func, value.args, value.keywords]
    elif isinstance(value, types.CodeType):
        parts = [value.co_code, value.co_names, value.co_consts]
    elif isinstance(value, (types.MethodType, staticmethod, classmethod)):
        parts = [value.__func__, getattr(value, "__self__", None)]
    elif isinstance(value, types.FunctionType) and travels:
        used = {key: value.__globals__[key] for key in sorted(_names(value.__code__)) if key in value.__globals__}
        parts = [value.__code__, value.__defaults__, value.__kwdefaults__, used]
        for cell in value.__closure__ or ():
            with contextlib.suppress(ValueError):  # it is empty
                parts.append(cell.cell_contents)
    elif isinstance(value, type) and travels:
        parts = [value.__bases__, {key: v for key, v in vars(value).items() if not key.startswith("__") or callable(v)}]
    elif isinstance(value, type) or inspect.isroutine(value):
        return name
    else:
        parts = [type(value), getattr(value, "__dict__", None) if callable(value) or travels else None]
    return name, [identify(part, seen) for part in parts]


def _names(code: types.CodeType) -> set[str]:
    return set(code.co_names).union(*(_names(inner) for inner in code.co_consts if isinstance(inner, types.CodeType)))


def digest(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()[:16]


class Store:
    """The records of the items that have succeeded under one key, for one function in one directory. Other code empties it."""

    def __init__(self, identity: object, code: bytes) -> None:
        state = os.path.join(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"), "sheaf-python")
        os.makedirs(state, 0o700, exist_ok=True)
        if sys.platform != "win32" and ((info := os.stat(state)).st_uid != os.getuid() or info.st_mode & 0o022):
            raise SheafError(f"cannot resume: others can write to {state}, and its results would be unpickled\nremove it")
        path = os.path.join(state, digest(ascii([os.getcwd(), sys.version_info[:2], identity]).encode()).hex())
        for entry in os.scandir(state):
            with contextlib.suppress(OSError):
                if time.time() - entry.stat().st_mtime > _MAX_UNUSED_SECONDS:
                    os.remove(entry)
        self._code = code
        self._db = sqlite3.connect(path, timeout=_LOCK_SECONDS, check_same_thread=False)
        with self._db:
            self._db.execute("PRAGMA synchronous = NORMAL")
            # An index of random keys would be rewritten by every commit, so it is kept in memory.
            self._db.execute("CREATE TABLE IF NOT EXISTS results (key, code, payload, stdout, stderr)")
            self.outdated = self._db.execute("DELETE FROM results WHERE code != ?", (code,)).rowcount
        os.utime(path)
        self.rows: dict[bytes, int] = dict(self._db.execute("SELECT key, rowid FROM results WHERE code = ?", (code,)))  # of earlier runs

    def get(self, key: bytes) -> Record:
        row = self._db.execute("SELECT payload, stdout, stderr FROM results WHERE rowid = ? AND key = ? AND code = ?",
                               (self.rows[key], key, self._code)).fetchone()
        if row is None:
            raise SheafError("cannot resume: a program with other code has replaced the results of this key meanwhile")
        return Record(0, *row)

    def put(self, records: Iterable[tuple[bytes, Record]]) -> None:
        with self._db:
            for key, record in records:
                with contextlib.suppress(sqlite3.DataError, OverflowError):  # beyond 1 GB; it runs again
                    self._db.execute("INSERT INTO results VALUES (?, ?, ?, ?, ?)", (key, self._code, *record[1:4]))

    def close(self) -> None:
        self._db.close()
