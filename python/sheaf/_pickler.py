"""What only the caller's pickles hold: files that are mapped to memory, and variables that strings name."""

import functools
import mmap
import os
import sys
import types
from typing import Any

from . import _worker
from ._source import spelled

_trying: set[int] = set()  # the IDs of the variables that are being pickled on trial; functions may name each other


def spelled_globals(function: types.FunctionType) -> dict[str, object]:
    """Returns the variables that only the strings of a function name, if they can be pickled."""
    return {name: function.__globals__[name] for name in spelled(function.__code__)
            if name in function.__globals__ and _can_pickle(function.__globals__[name])}


def _can_pickle(value: object) -> bool:
    if id(value) in _trying:
        return True
    _trying.add(id(value))
    try:
        pickler()(types.SimpleNamespace(write=id)).dump(value)
    except Exception:
        return False
    finally:
        _trying.discard(id(value))
    return True


def mapping(value: Any) -> Any:
    """Returns the numpy.memmap through which writes to an array reach a file, or None."""
    if not issubclass(type(value), getattr(sys.modules.get("numpy"), "ndarray", ())) or not value.flags.writeable or not value.size:
        return None
    while value is not None and not isinstance(getattr(value, "base", None), mmap.mmap):
        value = getattr(value, "base", None)
    return value if getattr(value, "mode", "") in ("r+", "w+") else None


def by_file(array: Any, root: Any) -> Any:
    """Returns the reduction of a view of a numpy.memmap to its place in the file, or None if it has none."""
    def remap(kind: Any, path: str, shape: Any, dtype: Any, offset: int, strides: Any) -> Any:  # it travels by value
        import numpy
        whole = numpy.memmap(path, "u1", "r+")
        view = numpy.ndarray.__new__(kind, shape, dtype, whole, offset, strides)
        getattr(view, "__dict__", {}).update(vars(whole), offset=offset)
        return view

    if type(array).__name__ not in ("ndarray", "memmap", "recarray") or not os.path.isfile(root.filename or ""):
        return None
    offset = root.offset + array.ctypes.data - root.ctypes.data
    return remap, (type(array), os.fspath(root.filename), array.shape, array.dtype, offset, array.strides)


@functools.lru_cache(maxsize=1)
def pickler() -> Any:
    class Pickler(_worker.pickler()):  # type: ignore[misc]
        share: Any = None  # takes an array and its mapping, and may return a reduction
        sent: Any = None  # notes the functions and classes
        views: dict[int, Any] = {}  # reductions, by ID

        def reducer_override(self, obj: Any) -> Any:
            if id(obj) in self.views:
                return self.views[id(obj)]
            if self.share and (root := mapping(obj)) is not None and (reduced := self.share(obj, root)):
                return reduced
            reduced = super().reducer_override(obj)
            if type(obj) is _worker.FUNCTION and reduced is not NotImplemented and (named := spelled_globals(obj)):
                reduced[2][1]["__globals__"].update(named)
            return self.sent.reduce(obj, reduced) if self.sent else reduced

    return Pickler
