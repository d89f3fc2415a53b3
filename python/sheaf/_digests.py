"""What `resume` compares: digests of code and values, and the files that values name."""

import dis
import enum
import functools
import hashlib
import io
import os
import re
import stat
import sys
import types
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from . import _objects, _worker
from ._pickler import spelled_globals
from ._source import nested_code

_MAX_PATH_LENGTH = 4096
DIGEST_BYTES = 16
_SQLITE_PAGE_BYTES = 512  # divides the size of every database
# Attributes of a class that Python fills in as it goes, or that depend on the line of the class.
_INCIDENTAL = {"__dict__", "__weakref__", "__slotnames__", "__firstlineno__", "_abc_impl", "_value2member_map_", "__annotations_cache__"}
_HEAP_TYPE = 1 << 9  # the flag of classes that are created at run time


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
        return [kind, value._name_, value._value_, _objects.attributes(value)]
    built_in = kind is type and not value.__flags__ & _HEAP_TYPE
    is_code = issubclass(kind, (type, types.FunctionType))
    if built_in or (is_code and pickler.reducer_override(value) is NotImplemented):  # workers import it
        return [value.__module__, value.__qualname__]
    if issubclass(kind, type):
        members = {key: member for key, member in vars(value).items() if key not in _INCIDENTAL}
        _objects.evaluate_annotations(value, members)
        if "__dataclass_fields__" in members and str(value.__doc__).startswith(value.__name__ + "("):
            del members["__doc__"]  # it is generated from the defaults, with their addresses and set order
        return [value.__qualname__, kind, value.__bases__, members]
    if issubclass(kind, types.FunctionType) and not _objects.is_dispatcher(value):
        return [value.__qualname__, value.__code__, value.__defaults__, value.__kwdefaults__, value.__closure__, vars(value),
                _globals(value)]
    if (reduced := pickler.reducer_override(value)) is NotImplemented:
        reduced = pickler.dispatch_table[kind](value) if kind in pickler.dispatch_table else value.__reduce_ex__(4)
    if isinstance(reduced, str):
        return [getattr(value, "__module__", None), reduced]
    if issubclass(kind, (set, frozenset)):
        return [kind, set(value), reduced[2:]]
    return [*reduced[:3], *(list(items or ()) for items in reduced[3:5])]


def plain_globals(function: object) -> dict[str, object]:
    """Returns the numbers, strings and paths that a function of the script names."""
    if isinstance(function, functools.partial):
        return plain_globals(function.func)
    if not isinstance(function, types.FunctionType) or function.__module__ != "__main__":
        return {}
    return {name: value for name, value in _globals(function).items() if type(value) in _worker.PLAIN or isinstance(value, os.PathLike)}


def _globals(function: types.FunctionType) -> dict[str, object]:
    names = {op.argval for code in nested_code(function.__code__) for op in dis.get_instructions(code)
             if op.opname in ("LOAD_GLOBAL", "LOAD_NAME")}
    named = {name: _objects.resolved(function.__globals__[name]) for name in sorted(names) if name in function.__globals__}
    return named | spelled_globals(function)


def digest(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()[:DIGEST_BYTES]


def named_files(value: object) -> list[str]:
    """Returns the files and directories that exist, and that a path or a string anywhere in a value names."""
    found: set[str] = set()
    texts: Counter[str] = Counter()  # without the names of fields, since "data" or "out" often is a directory by chance
    dicts: dict[int, object] = {}

    def note(part: Any) -> int | None:
        """Is the persistent_id of a pickler, which looks inside a part only if this returns None."""
        if isinstance(part, os.PathLike):
            found.add(os.fsdecode(part))
        elif isinstance(part, (str, bytes)):
            if len(part) <= _MAX_PATH_LENGTH:
                texts[os.fsdecode(part)] += 1
        elif isinstance(part, dict) and id(part) not in dicts:
            dicts[id(part)] = part
            texts.subtract(key for key in part if isinstance(key, str) and key.isidentifier())
            return None
        elif _is_array_of_strings(part):  # its pickle may hold them as bytes
            found.update(named_files(part.tolist()))
        elif not isinstance(part, type):
            return None
        return 0

    if isinstance(value, (int, float, type(None))):
        return []
    if isinstance(value, dict) or note(value) is None:
        _finder()(types.SimpleNamespace(write=id), note).dump(value)
    for url in [text for text in texts if text.startswith("file:")]:
        if match := re.match(r"file:(?://localhost|//)?(/(?!/)[^?#]*)", url):
            from urllib.request import url2pathname
            texts[url2pathname(match[1])] += 1
    found.update(text for text, count in texts.items() if text.strip("./~") and (count > 0 or os.path.isfile(text)))
    found.discard(getattr(sys.modules["__main__"], "__file__", ""))  # each of its functions names it, and it counts as source
    return sorted(filter(os.path.exists, {os.path.expanduser(path) if path.startswith("~/") else str(path) for path in found}))


def _is_array_of_strings(value: Any) -> bool:
    """Reports whether it is an array or a series whose elements may be or hold strings."""
    if not type(value).__module__.startswith(("numpy", "pandas")) or not hasattr(value, "tolist"):
        return False
    dtype = getattr(value, "dtype", None)
    return getattr(dtype, "kind", "f") in "OSUTV"


@functools.lru_cache(maxsize=1)
def _finder() -> Any:
    class Finder(_worker.pickler()):  # type: ignore[misc]
        def __init__(self, file: object, note: Callable[[Any], int | None]) -> None:
            self.note = note
            super().__init__(file)

        def persistent_id(self, part: object) -> int | None:
            return self.note(part)

    return Finder


def stamp(path: str | bytes) -> str:
    """Returns the size, the modification time and the inode, which tells apart files that swap names."""
    try:
        info = os.stat(path)
    except OSError:
        return ""
    if stat.S_ISDIR(info.st_mode):
        return "directory"
    # An open SQLite database has its latest changes in another file. Readers leave an empty one.
    may_be_database = info.st_size > 0 and info.st_size % _SQLITE_PAGE_BYTES == 0
    log = stamp(os.path.realpath(os.fsdecode(path)) + "-wal") if may_be_database else ""
    return f"{info.st_size} {info.st_mtime_ns} {info.st_ino}" + ("" if log.startswith("0 ") else log)


def stamps(path: str) -> bytes:
    """Returns a digest that changes with a file, or with anything in a directory."""
    return digest(ascii([(name, stamp(name)) for name in tree(path)]).encode())


def tree(path: str) -> list[str]:
    """Lists a path and all below it. It follows a link to a directory once, unless that directory holds the link."""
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
