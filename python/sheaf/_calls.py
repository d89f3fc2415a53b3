"""What a worker notes about its calls. It has a copy of this module, which therefore needs only the standard library."""

from __future__ import annotations

import hashlib
import io
import itertools
import os
import pickle
import sys
from typing import Any, Iterable, Iterator

# The tracer ends the trace of a call when this path is probed.
_MARK = b"/proc/sheaf-call"
_START_MARK = b"/proc/sheaf-start"
_MARK_SLASH = "\x1f"
_MAX_MARK_BYTES = 4000
_MAX_NAME_LENGTH = 255
_MAX_ITEM_PARTS = 100  # that are searched for names
_MAX_ABSENT_VARIABLES = 1000
_GENERATORS = {"Random", "Generator", "RandomState", "BitGenerator"}


def mark_start(script: str = "", lines: Iterable[str] = ()) -> None:
    """Tells the tracer that what the imports and __init__ have written is the output of no call.

    Tracebacks and warnings then quote the script from its lines. If they read the file, a call would depend on all of it.
    """
    if script:
        import linecache
        linecache.cache[script] = 0, None, list(lines), script  # without a time, it is never compared with the file
    os.access(_START_MARK, os.F_OK)


def mark_end(item: object) -> None:
    """Ends the trace of a call. Later calls that use their own files do not depend on those that are named after its item."""
    mark = _MARK
    for name in _names(item):
        if len(mark) + len(name) < _MAX_MARK_BYTES:
            mark += b"/" + name
    os.access(mark, os.F_OK)


def _names(item: object) -> Iterator[bytes]:
    """Returns the integers in an item, and the ends of its strings and paths, without slashes."""
    parts = [item]
    for part in parts:  # the loop appends the members of each part
        is_small_integer = type(part) is int and part.bit_length() <= 64
        if is_small_integer or isinstance(part, (str, os.PathLike)):
            name = str(part)[-_MAX_NAME_LENGTH:].partition("\0")[0].replace("/", _MARK_SLASH)
            try:
                yield os.fsencode(name)
            except UnicodeError:  # then no file has it
                continue
        else:
            parts += itertools.islice(_members(part), _MAX_ITEM_PARTS - len(parts))


def _members(value: object) -> Iterable[object]:
    if isinstance(value, (tuple, list)):
        return value
    if isinstance(value, dict):
        return value.values()
    has_attributes = type(value).__dictoffset__ != 0
    return getattr(value, "__dict__", {}).values() if has_attributes else ()  # typing's classes in C hide theirs


def content_key(path: str, inputs: dict[str, str]) -> bytes:
    """Returns a digest of the local copy of a URL, and of its path within its input."""
    names = [f"{name}/{os.path.relpath(path, root)}" for name, root in sorted(inputs.items()) if (path + "/").startswith(root + "/")]
    digest = hashlib.sha256(os.fsencode(names[0] if names else path) + b"\0")
    with open(path, "rb") as file:
        for chunk in iter(lambda: file.read(1 << 20), b""):
            digest.update(chunk)
    return digest.digest()


def _is_users_lookup() -> bool:
    """Reports whether the user's own code looks a variable up. Libraries look for many that they do not need."""
    frame: Any = sys._getframe(2)
    while frame and frame.f_globals.get("__name__") in ("os", "collections.abc", "_collections_abc"):
        frame = frame.f_back
    file = frame.f_code.co_filename if frame else "<frozen"
    return "-packages" + os.sep not in file and not file.startswith(("<frozen", os.path.dirname(os.__file__) + os.sep))


def watch_variables(variables: dict[str, bool], left_behind: dict[str, bool]) -> None:
    """From now on adds each environment variable that is looked up by its name, with whether it was missing.

    A lookup of one that only the caller has raises, because a default would silently take its place. Libraries get that only for the
    variables whose value in left_behind is true.
    """
    cls: Any = type(os.environ)
    get, iterate = cls.__getitem__, cls.__iter__
    listed: dict[object, object] = {}  # the very strings that iteration has yielded

    def __iter__(self: Any) -> Iterator[Any]:
        for name in iterate(self):
            if len(name) > 1:  # shorter ones are shared with the code
                listed[name] = name
            yield name

    def __getitem__(self: Any, name: Any) -> Any:
        try:
            value = get(self, name)
        except KeyError:
            text = os.fsdecode(name)
            if text in left_behind and (left_behind[text] or _is_users_lookup()):
                raise RuntimeError(f"the caller has the environment variable {text}, but workers do not get it\n"
                                   f'to send it, add env=["{text}"]; to do without it, first delete it from os.environ') from None
            if len(variables) < _MAX_ABSENT_VARIABLES:
                variables.setdefault(text, True)
            raise
        if listed.get(name) is not name:
            variables.setdefault(os.fsdecode(name), False)
        return value

    cls.__iter__, cls.__getitem__ = __iter__, __getitem__


def is_generator(value: object) -> bool:
    """Reports whether it is a generator of random or numpy.random."""
    kind = type(value)
    return str(kind.__module__).startswith(("random", "numpy.random")) and any(base.__name__ in _GENERATORS for base in kind.__mro__)


def fingerprint(generator: object) -> bytes:
    """Returns a digest of the state of a generator, which its copies have too."""
    file = io.BytesIO()
    pickler = pickle.Pickler(file, 4)
    pickler.fast = True  # without references, which depend on which strings are shared
    pickler.dump(generator)
    return hashlib.sha256(file.getvalue()).digest()


class Generators:
    """Watches, during one call, the random generators of which other calls have the same copy."""

    def __init__(self, groups: list[list[object]], seeders: list[str]) -> None:
        """A group has the generators of one value, of which some contain others. It is left out if the code may seed one."""
        self._states = [(generator, fingerprint(generator)) for group in groups
                        if not any(hasattr(member, name) for member in group for name in seeders) for generator in group]

    def check(self) -> None:
        """Raises if the call has drawn from one."""
        if any(fingerprint(generator) != state for generator, state in self._states):
            raise RuntimeError("the call has drawn from a random generator of which other calls have a copy, so numbers would repeat\n"
                               "pass another seed with each item or call, and create the generator from it in the function")


class Tap(io.RawIOBase):
    """Writes to a file descriptor, or holds what an item of a batch prints."""

    def __init__(self, fd: int) -> None:
        self.fd = fd
        self.held: list[bytes] | None = None

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self.fd

    def write(self, data: Any) -> int:
        view = memoryview(data).cast("B")
        size = len(view)
        if self.held is not None:
            self.held.append(bytes(view))
            return size
        while view:
            view = view[os.write(self.fd, view):]
        return size

    def take(self) -> bytes:
        if not self.held:
            return b""
        held, self.held = self.held, []
        return b"".join(held)
