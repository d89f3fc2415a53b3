"""Arrays of numpy that travel as their place in a file, so that the workers of a machine share one copy."""

import contextlib
import math
import mmap
import os
import sys
import tempfile
from typing import TYPE_CHECKING, Any

from ._show import warn

if TYPE_CHECKING:
    from ._session import Session

_WRITABLE_MODES = "r+", "w+"
# A smaller array is sent in less time than a file takes. joblib has the same limit.
_MAX_SENT_BYTES = 1 << 20


def mapping(value: Any) -> Any:
    """Returns the numpy.memmap whose file has the content of an array, or None."""
    if not issubclass(type(value), getattr(sys.modules.get("numpy"), "ndarray", ())) or not value.size:
        return None
    while value is not None and not isinstance(getattr(value, "base", None), mmap.mmap):
        value = getattr(value, "base", None)
    return value if getattr(value, "mode", "") in ("r", *_WRITABLE_MODES) else None  # "c" keeps its changes in memory


def _has_its_file(root: Any) -> bool:
    """Reports whether the name of a numpy.memmap still leads to the file that it maps. Only Linux tells that it was replaced."""
    if not os.path.isfile(root.filename or ""):
        return False
    start = root.ctypes.data - root.offset % mmap.ALLOCATIONGRANULARITY
    end = start + math.ceil(len(root.base) / mmap.PAGESIZE) * mmap.PAGESIZE
    try:
        return os.readlink(f"/proc/self/map_files/{start:x}-{end:x}") == os.path.realpath(str(root.filename))
    except OSError:
        return True


def _by_file(array: Any, root: Any) -> Any:
    """Returns the reduction of a view of a numpy.memmap to its place in the file."""
    def remap(kind: Any, path: str, mode: Any, shape: Any, dtype: Any, offset: int, strides: Any) -> Any:  # it travels by value
        import numpy
        whole = numpy.memmap(path, "u1", mode)
        view = numpy.ndarray.__new__(kind, shape, dtype, whole, offset, strides)
        getattr(view, "__dict__", {}).update(vars(whole), offset=offset)
        return view

    offset = root.offset + array.ctypes.data - root.ctypes.data
    mode = "r+" if array.flags.writeable else "r"
    return remap, (type(array), os.fspath(root.filename), mode, array.shape, array.dtype, offset, array.strides)


class SavedArrays:
    """Read-only copies of large arrays, in files. Each array is saved once, so it must not change until `clear`."""

    def __init__(self) -> None:
        self._copies: dict[tuple[int, str], tuple[Any, Any]] = {}  # by ID and directory: the array, which keeps its ID, and its copy

    def get(self, array: Any, directory: str) -> Any:
        """Returns the copy of an array, or None if it is not worth one."""
        numpy = sys.modules.get("numpy")
        if not numpy or type(array) is not numpy.ndarray or array.nbytes <= _MAX_SENT_BYTES or array.dtype.hasobject:
            return None
        key = id(array), directory
        if key not in self._copies:
            fd, path = tempfile.mkstemp(".npy", dir=directory)
            with open(fd, "wb") as file:
                numpy.save(file, array)
            os.chmod(path, 0o444)  # the directory decides who may read it
            self._copies[key] = array, numpy.load(path, mmap_mode="r")
        return self._copies[key][1]

    def clear(self) -> None:
        while self._copies:
            _, (_, copy) = self._copies.popitem()
            with contextlib.suppress(FileNotFoundError):  # its session has ended
                os.remove(copy.filename)


class Sharer:
    """Decides for the arrays of a session's calls whether they travel by their files."""

    def __init__(self, session: "Session", saved: SavedArrays | None = None) -> None:
        self._session = session
        self._saved = saved if session.in_place else None
        self.written: set[str] = set()  # the files that calls may write

    def reduce(self, value: Any) -> Any:
        """Returns a reduction, or None for anything that is pickled as usual."""
        root = mapping(value)
        if root is None:
            copy = self._saved.get(value, self._session.scratch.root) if self._saved else None
            return None if copy is None else _by_file(copy, copy)
        has_file = type(value).__name__ in ("ndarray", "memmap", "recarray") and _has_its_file(root)
        if not value.flags.writeable:
            return _by_file(value, root) if has_file and self._session.sees(root.filename) else None
        if has_file and self._session.local:  # machines would overwrite each other's pages, even on a shared file system
            self.written.add(os.fspath(root.filename))
            return _by_file(value, root)
        warn(f"workers get a copy of the numpy.memmap of {root.filename or 'a file without a name'}, so what they write to it is lost\n"
             'return the values; if they only read it, open it with mode="r"')
        return None
