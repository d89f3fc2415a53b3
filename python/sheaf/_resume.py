"""The results that `resume` keeps, in a database that only the user can read."""

import contextlib
import dis
import enum
import functools
import glob
import hashlib
import io
import itertools
import os
import pickle
import re
import sqlite3
import stat
import sys
import tempfile
import time
import types
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from . import _worker
from ._errors import SheafError
from ._imports import content, is_installed
from ._pickler import spelled_globals
from ._source import nested_code
from ._state import Survey
from ._worker import Record

# Like the state of `agent run`.
_MAX_UNUSED_SECONDS = 30 * 24 * 3600
_LOCK_SECONDS = 60
# Larger results are not searched for the names of files.
_MAX_SEARCHED_BYTES = 64 << 10
# The pairs of an item and a directory of the function that are tried as paths.
_MAX_JOINED_PATHS = 100_000
# The entries of a directory of the function that are compared.
_MAX_WALKED_ENTRIES = 10_000
_MAX_PATH_LENGTH = 4096
_SQLITE_PAGE_BYTES = 512  # divides the size of every database
DIGEST_BYTES = 16
# Attributes of a class that Python fills in as it goes, or that depend on the line of the class.
_INCIDENTAL = {"__dict__", "__weakref__", "__slotnames__", "__firstlineno__", "_abc_impl", "_value2member_map_"}
_HEAP_TYPE = 1 << 9  # the flag of classes that are created at run time


def source_files(survey: Survey) -> list[str]:
    """Returns the user's script, and modules from each of the user's directories. The binary finds the other source files from these."""
    paths = [getattr(module, "__file__", None) for module in (sys.modules["__main__"], *survey.owners.values())]
    for entry in sys.path:
        if not is_installed(entry):
            paths += [entry] if os.path.isfile(entry) else []  # an archive
            for pattern in "*.py", "*/*.py":
                paths += sorted(glob.glob(os.path.join(glob.escape(entry), pattern)))[:1]
    return sorted({os.path.abspath(path) for path in paths if path and not is_installed(path)})


def identify(value: Any, identify_class: Callable[[type], bytes] | None = None, pickled: bytes = b"") -> bytes:
    """Returns a digest of all that a pickle would hold, without what differs between processes, such as line numbers and set order."""
    pickler = _worker.pickler()(io.BytesIO())

    def walk(value: Any, seen: dict[int, tuple[int, object]]) -> str:
        kind = type(value)
        if value is None or kind in (bool, float, complex, str, TypeVar):
            return ascii(value)
        if kind is int:
            return hex(value)
        if kind in (bytes, bytearray):
            return kind.__name__ + digest(value).hex()
        if identify_class and issubclass(kind, type):
            return identify_class(value).hex()
        if id(value) in seen:
            return f"@{seen[id(value)][0]}"
        if kind not in (tuple, frozenset):  # whether equal ones are shared means nothing
            seen[id(value)] = len(seen), value
        if kind in (set, frozenset):
            parts = sorted(walk(member, seen if type(member) in (str, int) else dict(seen)) for member in value)
        else:
            parts = [walk(part, seen) for part in _parts(value, pickler)]
        return digest(ascii([kind.__name__, parts]).encode()).hex()

    try:
        return digest(walk(value, {}).encode())
    except Exception:  # such as a RecursionError. Without a pickle, it then counts as changed.
        return digest(pickled or os.urandom(DIGEST_BYTES))


def _parts(value: Any, pickler: Any) -> Iterable[object]:
    kind = type(value)
    if kind in (list, tuple, dict):
        return list(value.items() if kind is dict else value)
    if issubclass(kind, types.CodeType):
        return [getattr(value, "co_" + name, None) for name in
                ("code", "consts", "names", "varnames", "freevars", "argcount", "kwonlyargcount", "flags", "exceptiontable")]
    if kind in (types.GetSetDescriptorType, types.MemberDescriptorType):
        return [value.__name__]
    if issubclass(kind, enum.Enum):
        return [kind, value._name_, value._value_]
    built_in = kind is type and not value.__flags__ & _HEAP_TYPE
    if built_in or issubclass(kind, (type, types.FunctionType)) and pickler.reducer_override(value) is NotImplemented:  # it is imported
        return [value.__module__, value.__qualname__]
    if issubclass(kind, type):
        members = {key: member for key, member in vars(value).items() if key not in _INCIDENTAL}
        if "__dataclass_fields__" in members and str(value.__doc__).startswith(value.__name__ + "("):
            del members["__doc__"]  # it is generated from the defaults, with their addresses and set order
        return [value.__qualname__, kind, value.__bases__, members]
    if _worker.is_dispatcher(value):
        return list(value.registry.items())
    if issubclass(kind, types.FunctionType):
        names = {op.argval for code in nested_code(value.__code__) for op in dis.get_instructions(code)
                 if op.opname in ("LOAD_GLOBAL", "LOAD_NAME")}
        used = {name: value.__globals__[name] for name in sorted(names) if name in value.__globals__} | spelled_globals(value)
        return [value.__qualname__, value.__code__, value.__defaults__, value.__kwdefaults__, value.__closure__, vars(value), used]
    if (reduced := pickler.reducer_override(value)) is NotImplemented:
        reduced = pickler.dispatch_table[kind](value) if kind in pickler.dispatch_table else value.__reduce_ex__(4)
    if isinstance(reduced, str):
        return [getattr(value, "__module__", None), reduced]
    if issubclass(kind, (set, frozenset)):
        return [kind, set(value), reduced[2:]]
    return [*reduced[:3], *(list(items or ()) for items in reduced[3:5])]


def digest(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()[:DIGEST_BYTES]


def named_files(value: object) -> list[str]:
    """Returns the files and directories that exist, and that a path or a string anywhere in a value names."""
    found: set[str] = set()
    texts: Counter[str] = Counter()  # without the names of fields, since "data" or "out" often is a directory by chance
    dicts: dict[int, object] = {}

    def note(part: Any) -> int | None:
        if isinstance(part, os.PathLike):
            found.add(os.fsdecode(part))
        elif isinstance(part, (str, bytes)):
            if len(part) <= _MAX_PATH_LENGTH:
                texts[os.fsdecode(part)] += 1
        elif isinstance(part, dict) and id(part) not in dicts:
            dicts[id(part)] = part
            texts.subtract(key for key in part if isinstance(key, str) and key.isidentifier())
            return None
        elif type(part).__module__.startswith(("numpy", "pandas")) and getattr(getattr(part, "dtype", None), "kind", "f") in "OSUTV" \
                and hasattr(part, "tolist"):  # its pickle may hold strings as bytes
            found.update(named_files(part.tolist()))
        elif not isinstance(part, type):
            return None
        return 0

    if not isinstance(value, (int, float, type(None))) and (isinstance(value, dict) or note(value) is None):
        _finder()(types.SimpleNamespace(write=id), note).dump(value)
    for url in [text for text in texts if text.startswith("file:")]:
        if match := re.match(r"file:(?://localhost|//)?(/(?!/)[^?#]*)", url):
            from urllib.request import url2pathname
            texts[url2pathname(match[1])] += 1
    found.update(text for text, count in texts.items() if text.strip("./~") and (count > 0 or os.path.isfile(text)))
    return sorted(filter(os.path.exists, {os.path.expanduser(path) if path.startswith("~/") else str(path) for path in found}))


@functools.lru_cache(maxsize=1)
def _finder() -> Any:
    class Finder(_worker.pickler()):  # type: ignore[misc]
        def __init__(self, file: object, note: Callable[[Any], int | None]) -> None:
            self.note = note
            super().__init__(file)

        def persistent_id(self, part: object) -> int | None:
            return self.note(part)

    return Finder


def stamps(path: str) -> bytes:
    """Returns a digest that changes with a file, or with anything in a directory."""
    return digest(ascii([(name, _stamp(name)) for name in _tree(path)]).encode())


def _tree(path: str) -> list[str]:
    """It follows links to directories, but to each only once, and not to those that hold the link."""
    names: list[str] = []
    followed: set[str] = set()
    for parent, directories, files in os.walk(path, followlinks=True):
        names += [os.path.join(parent, name) for name in directories + files]
        directories.sort()
        for name in [name for name in directories if os.path.islink(os.path.join(parent, name))]:
            target = os.path.join(os.path.realpath(os.path.join(parent, name)), "")
            if target in followed or os.path.join(os.path.realpath(parent), "").startswith(target):
                directories.remove(name)
            followed.add(target)
    return [path, *sorted(names)]


def _stamp(path: str | bytes) -> str:
    try:
        info = os.stat(path)
    except OSError:
        return ""
    if stat.S_ISDIR(info.st_mode):
        return "directory"
    # An open SQLite database has its latest changes in another file. Readers leave an empty one.
    log = _stamp(os.path.realpath(os.fsdecode(path)) + "-wal") if info.st_size and not info.st_size % _SQLITE_PAGE_BYTES else ""
    return f"{info.st_size} {info.st_mtime_ns}" + ("" if log.startswith("0 ") else log)


def _watched_stamp(path: str) -> str:
    """That of a directory covers its first files, without hidden ones and code. It is empty if there are none."""
    if not os.path.isdir(path):
        return _stamp(path)
    found: list[tuple[str, str]] = []
    left = _MAX_WALKED_ENTRIES
    for parent, directories, files in os.walk(path, followlinks=True):
        directories[:] = sorted(name for name in directories if not name.startswith((".", "__pycache__")))
        paths = (os.path.join(parent, name) for name in sorted(files)[:left] if name[0] != "." and not name.endswith(".py"))
        found += [(name, _stamp(name)) for name in paths]
        if (left := left - len(files) - 1) <= 0:
            break
    return digest(ascii(found).encode()).hex() if found else ""


class Stamps:
    """The files that items name. One that a single item names counts as it is after the call, which may have edited it."""

    def __init__(self) -> None:
        self.known: dict[str, bytes] = {}
        self.owners: dict[str, int] = {}  # the index of that item, until it has succeeded
        self.edited: list[str] = []

    def before(self, index: int, paths: list[str]) -> bytes:
        for path in paths:
            if path in self.known:
                self.owners.pop(path, None)
            else:
                self.known[path], self.owners[path] = stamps(path), index
        return digest(b"".join(self.known[path] for path in paths)) if paths else b""

    def after(self, index: int, paths: list[str]) -> bytes:
        for path in paths:
            if path not in self.known:
                self.known[path] = stamps(path)
            elif self.owners.get(path) == index:
                del self.owners[path]
                if (now := stamps(path)) != self.known[path]:
                    self.known[path] = now
                    self.edited.append(path)
        return digest(b"".join(self.known[path] for path in paths)) if paths else b""

    def half_done(self) -> list[str]:
        """Returns the changed files of the items that have not succeeded."""
        return [path for path in self.owners if os.path.exists(path) and stamps(path) != self.known[path]]


class Store:
    """The records of the items that have succeeded under one key, for one function in one directory. Other code empties it.

    It cannot keep several versions: their results may stand for the same output files, which hold what ran last.
    """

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
        self._directories: set[str] = set()
        self._watched: dict[str, str] = {}  # the stamps of the function's files at the start
        self._first = True  # nothing has been put yet
        self._db = sqlite3.connect(path, timeout=_LOCK_SECONDS, check_same_thread=False)
        with self._db:
            self._db.execute("PRAGMA synchronous = NORMAL")
            # An index of random keys would be rewritten by every commit, so it is kept in memory.
            self._db.execute("CREATE TABLE IF NOT EXISTS results (key, code, payload, stdout, stderr)")
            # Other code would edit these files a second time.
            self._db.execute("CREATE TABLE IF NOT EXISTS edited (key, code)")
            # The source files that workers have imported. Those that are gone were most likely generated.
            self._db.execute("CREATE TABLE IF NOT EXISTS imported (path PRIMARY KEY, content)")
            if any(content(name) not in (old, b"") for name, old in self._db.execute("SELECT * FROM imported").fetchall()):
                for table in "results", "edited":
                    self._db.execute(f"UPDATE {table} SET code = x''")
            self._db.execute("DELETE FROM imported WHERE NOT EXISTS (SELECT 1 FROM results WHERE code = ?)", (code,))
            self._db.execute("UPDATE results SET code = ?1 WHERE code != ?1 AND key IN (SELECT key FROM edited)", (code,))
            self.kept = {key for key, in self._db.execute("SELECT key FROM edited WHERE code != ?", (code,))}
            self.outdated = self._db.execute("DELETE FROM results WHERE code != ?", (code,)).rowcount
            self._db.execute("CREATE TABLE IF NOT EXISTS files (key, path, stamp)")  # those that results name, and without a stamp, items
            self.gone = {key for key, name, stamp in self._db.execute("SELECT key, path, stamp FROM files")
                         if (_stamp(name) != stamp if stamp else not os.path.exists(name))}
            self._db.create_function("gone", 1, self.gone.__contains__)
            if self.gone:
                self._db.execute("DELETE FROM results WHERE gone(key)")
            for table in "files", "edited":
                self._db.execute(f"DELETE FROM {table} WHERE key NOT IN (SELECT key FROM results)")
        os.utime(path)
        self.rows: dict[bytes, int] = dict(self._db.execute("SELECT key, rowid FROM results WHERE code = ?", (code,)))  # of earlier runs

    def watch(self, function: object, items: Iterable[tuple[object, bool]], of_items: Iterable[str]) -> list[str]:
        """Returns the files and directories that the function names, and that have changed since the first of the kept results.

        Of a directory that holds items, only DIRECTORY/ITEM counts. Each item comes with whether it is finished.
        They do not discard results: options often hold the path of an output that the script writes after the map.
        """
        joined: dict[str, bool] = {}
        with contextlib.suppress(Exception):  # such as a RecursionError
            paths = named_files(function)
            self._watched = {path: _stamp(path) for path in paths if os.path.isfile(path) and not path.endswith(".py")}
            if directories := list(filter(os.path.isdir, paths)):
                for item, finished in itertools.islice(items, _MAX_JOINED_PATHS // len(directories)):
                    if not isinstance(item, (str, os.PathLike)):  # the others may be slow to unpickle
                        break
                    if not os.path.isabs(name := os.fsdecode(item)):
                        files = filter(os.path.isfile, (os.path.join(directory, name) for directory in directories))
                        joined.update((path, finished) for path in files if path not in self._watched)
                self._watched.update((path, _stamp(path)) for path in joined)
                parents = {os.path.dirname(path) for path in itertools.chain(joined, of_items)} | {".", tempfile.gettempdir()}
                busy = {os.path.join(os.path.realpath(path), "") for path in parents}
                for path in directories:
                    prefix = os.path.join(os.path.realpath(path), "")
                    if not any(other.startswith(prefix) for other in busy) and (stamp := _watched_stamp(path)):
                        self._watched[path] = stamp
        with self._db:
            self._db.execute("CREATE TABLE IF NOT EXISTS watched (path PRIMARY KEY, stamp)")  # without a stamp, calls write it
            if not self.rows:
                self._db.execute("DELETE FROM watched")
            self._db.executemany("DELETE FROM watched WHERE path = ?", ([os.fsencode(path)] for path in joined if not joined[path]))
            self._db.executemany("INSERT OR IGNORE INTO watched VALUES (?, ?)",
                                 ((os.fsencode(path), None if self.rows and os.path.isdir(path) else stamp)  # earlier calls have filled it
                                  for path, stamp in self._watched.items()))
        earlier = {os.fsdecode(path): stamp for path, stamp in self._db.execute("SELECT path, stamp FROM watched")}
        return [path for path, stamp in self._watched.items() if earlier.get(path) not in (None, stamp)]

    def _note_written(self) -> None:
        self._db.executemany("UPDATE watched SET stamp = NULL WHERE path = ?",
                             ([os.fsencode(path)] for path, stamp in self._watched.items() if _watched_stamp(path) != stamp))

    def get(self, key: bytes) -> Record:
        row = self._db.execute("SELECT payload, stdout, stderr FROM results WHERE rowid = ? AND key = ? AND code = ?",
                               (self.rows[key], key, self._code)).fetchone()
        if row is None:
            raise SheafError("cannot resume: a map with other code has replaced the results of this key meanwhile\n"
                             "give each map its own key")
        return Record(0, *row)

    def put(self, records: Iterable[tuple[bytes, Record, list[str], bool]], imported: dict[str, bytes]) -> None:
        """Keeps records, each with the files of its item, and whether the item is a file that its call has edited. It empties imported."""
        with self._db:
            if self._first:  # the run may be killed before close
                self._first = False
                self._note_written()
            for key, record, paths, edited in records:
                with contextlib.suppress(sqlite3.DataError, OverflowError):  # beyond 1 GB; it runs again
                    self._db.execute("INSERT INTO results VALUES (?, ?, ?, ?, ?)", (key, self._code, *record[1:4]))
                    if edited:
                        self._db.execute("INSERT INTO edited VALUES (?, ?)", (key, self._code))
                    files = dict.fromkeys(paths, "") | {name: _stamp(name) for name in self._files(record)}
                    self._db.executemany("INSERT INTO files VALUES (?, ?, ?)", ((key, os.fsencode(name), files[name]) for name in files))
            while imported:
                path, version = imported.popitem()
                self._db.execute("INSERT OR IGNORE INTO imported VALUES (?, ?)", (os.fsencode(path), version))

    def _files(self, record: Record) -> list[str]:
        """Returns the files that a result names. Those of a directory that many results name count only for the first."""
        try:
            paths = named_files(pickle.loads(record.payload)) if len(record.payload) <= _MAX_SEARCHED_BYTES else []
        except Exception:  # that is reported at the item's turn
            return []
        files = [name for path in paths for name in ([path] if path in self._directories else _tree(path))]
        self._directories.update(filter(os.path.isdir, paths))
        return files

    def close(self) -> None:
        with contextlib.closing(self._db), self._db:
            self._note_written()
