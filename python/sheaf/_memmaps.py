"""Arrays of numpy that travel as their place in a file, so that the workers of a machine share one copy."""

import contextlib
import math
import mmap
import os
import shutil
import sys
import tempfile
import weakref
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._session import Session

_WRITABLE_MODES = "r+", "w+"
# A smaller array is sent in less time than a file takes. joblib has the same limit.
MAX_SENT_BYTES = 1 << 20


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


def _by_file(kind: type, path: str, mode: str, shape: Any, dtype: Any, offset: int, strides: Any) -> Any:
    """Returns the reduction of an array to its place in a file."""
    def remap(kind: Any, path: str, mode: Any, shape: Any, dtype: Any, offset: int, strides: Any) -> Any:  # it travels by value
        import numpy
        whole = numpy.memmap(path, "u1", mode)
        view = numpy.ndarray.__new__(kind, shape, dtype, whole, offset, strides)
        getattr(view, "__dict__", {}).update(vars(whole), offset=offset)
        return view

    return remap, (kind, path, mode, shape, dtype, offset, strides)


def _by_own_file(array: Any, root: Any) -> Any:
    """Returns the reduction of a view of a numpy.memmap."""
    offset = root.offset + array.ctypes.data - root.ctypes.data
    mode = "r+" if array.flags.writeable else "r"
    return _by_file(type(array), os.fspath(root.filename), mode, array.shape, array.dtype, offset, array.strides)


def _read_only() -> Any:
    def read_only(array: Any) -> Any:  # it travels by value
        array.flags.writeable = False
        return array

    return read_only


def _remove(remove: Callable[[str], None], path: str, owner: int) -> None:
    if os.getpid() == owner:  # a forked child has the object too
        with contextlib.suppress(FileNotFoundError):  # its session has ended
            remove(path)


class _SavedArray:
    """A file with the bytes of an array. It lasts as long as this object."""

    def __init__(self, array: Any, directory: str, mode: str) -> None:
        fd, path = tempfile.mkstemp(".array", "sheaf-", directory)
        weakref.finalize(self, _remove, os.remove, path, os.getpid())
        is_fortran = array.flags.f_contiguous and not array.flags.c_contiguous
        with open(fd, "wb") as file:
            (array.T if is_fortran else array).tofile(file)
        self.path, kind = path, sys.modules["numpy"].memmap
        self.reduction = _by_file(kind, path, mode, array.shape, array.dtype, 0, array.strides if is_fortran else None)


class SavedArrays:
    """Copies of large arrays, in files. Each array is saved once, so it must not change until `clear`.

    A file lasts until its array is gone or `clear` is called, and until the caller drops what `take_used` has returned.
    """

    def __init__(self, max_sent_bytes: int | None = None, mode: str | None = None, folder: Any = None) -> None:
        self._max_sent_bytes, self._mode, self._folder = max_sent_bytes, mode, folder
        self._copies: dict[tuple[int, str], tuple[object, _SavedArray]] = {}  # by ID and directory, with a weak reference to the array
        self._used: list[_SavedArray] = []
        self._own_folder = ""  # in the folder; it lasts as long as this object

    def reduce(self, array: Any, session: "Session") -> Any:
        """Returns the reduction of an array to its copy, or None if it gets none."""
        numpy, limit = sys.modules.get("numpy"), self._max_sent_bytes
        if limit is None or self._mode is None or not session.in_place:
            return None
        if not numpy or type(array) is not numpy.ndarray or array.nbytes <= limit or array.dtype.hasobject:
            return None
        key, copies = (id(array), session.scratch.root), self._copies
        if key not in copies:
            copy = _SavedArray(array, self._directory(session), self._mode)
            if not session.local:
                os.chmod(copy.path, 0o444)  # for the agent's user; the directory decides who may read it
            copies[key] = weakref.ref(array, lambda _: copies.pop(key, None)), copy
        self._used.append(copies[key][1])
        return self._used[-1].reduction

    def _directory(self, session: "Session") -> str:
        if self._folder is None or not session.local:  # other machines may not see the folder
            return session.scratch.root
        if not self._own_folder:
            os.makedirs(self._folder, exist_ok=True)
            self._own_folder = tempfile.mkdtemp(prefix="sheaf-", dir=os.path.abspath(os.fsdecode(self._folder)))
            weakref.finalize(self, _remove, shutil.rmtree, self._own_folder, os.getpid())
        return self._own_folder

    def take_used(self) -> list[_SavedArray]:
        """Returns the copies that `reduce` has referred to since the last call."""
        used, self._used = self._used, []
        return used

    def clear(self) -> None:
        self._copies.clear()


class Sharer:
    """Decides for the arrays of a session's calls whether they travel by their files."""

    def __init__(self, session: "Session") -> None:
        self._session = session
        self.written: set[str] = set()  # the files that calls may write

    def reduce(self, value: Any, saved: SavedArrays | None = None) -> Any:
        """Returns a reduction, or None for anything that is pickled as usual."""
        root = mapping(value)
        if root is None:
            return saved.reduce(value, self._session) if saved else None
        has_file = type(value).__name__ in ("ndarray", "memmap", "recarray") and _has_its_file(root)
        if not value.flags.writeable:
            return _by_own_file(value, root) if has_file and self._session.sees(root.filename) else None
        if has_file and self._session.local:  # machines would overwrite each other's pages, even on a shared file system
            self.written.add(os.fspath(root.filename))
            return _by_own_file(value, root)
        return _read_only(), (sys.modules["numpy"].array(value),)  # what calls wrote to a copy would be lost
