"""Identities that a pickle loses: the memory that arrays of numpy share, and the NaNs that `in` and `is` find."""

import functools
import pickle
import struct
import sys
from collections.abc import Iterable
from typing import Any

from . import _worker

PICKLED_NAN = pickle.BINFLOAT + struct.pack(">d", float("nan"))
# Views travel with the gaps between their elements, unless those have more bytes than both this and the views.
_MAX_GAP_BYTES = 4 << 20


def nan_name(value: object) -> str | None:
    """Returns the name of numpy.nan or math.nan. It serves as a persistent ID."""
    if type(value) is not float or value == value:
        return None
    return next((f"{name}:nan" for name in ("numpy", "math") if value is getattr(sys.modules.get(name), "nan", None)), None)


def with_names(data: bytes) -> bytes:
    """Makes a plain pickle of one whose persistent IDs are names."""
    def load(data: bytes) -> Any:  # it travels by value
        import io
        import pkgutil
        unpickler = type("Unpickler", (pickle.Unpickler,), {"persistent_load": staticmethod(pkgutil.resolve_name)})
        return unpickler(io.BytesIO(data)).load()

    return _worker.dumps(_Call(load, data))


@functools.lru_cache(maxsize=None)
def by_name(name: str) -> bytes:
    import pkgutil
    return pickle.dumps(_Call(pkgutil.resolve_name, name))


class _Call:
    def __init__(self, function: Any, *args: object) -> None:
        self._reduced = function, args

    def __reduce__(self) -> Any:
        return self._reduced


def _bounds(array: Any) -> tuple[int, int]:
    """Returns the lowest address of an array, and that after its highest. Strides may be negative."""
    start = array.__array_interface__["data"][0]
    reaches = [(size - 1) * stride for size, stride in zip(array.shape, array.strides)]
    return start + sum(min(reach, 0) for reach in reaches), start + sum(max(reach, 0) for reach in reaches) + array.itemsize


def overlapping(arrays: Iterable[Any]) -> list[tuple[int, int, list[Any]]]:
    """Returns the ranges of addresses that hold several of the arrays, one of them writable, with those arrays."""
    groups: list[Any] = []
    for (low, high), array in sorted(((_bounds(array), array) for array in arrays), key=lambda pair: pair[0]):
        if not groups or groups[-1][1] <= low:
            groups.append([low, high, []])
        groups[-1][1] = max(groups[-1][1], high)
        groups[-1][2].append(array)
    return [(low, high, group) for low, high, group in groups if len(group) > 1 and any(array.flags.writeable for array in group)]


def views(arrays: Iterable[Any]) -> dict[int, Any]:
    """Returns reductions, by ID, that keep memory shared. The arrays must outlive them."""
    def view(whole: Any, shape: Any, dtype: Any, offset: int, strides: Any, writeable: bool) -> Any:  # it travels by value
        array = type(whole)(shape, dtype, whole, offset, strides)
        array.flags.writeable = writeable
        return array

    reductions = {}
    for low, high, group in overlapping(arrays):
        import ctypes
        numpy, size = sys.modules["numpy"], sum(array.nbytes for array in group)
        if high - low - size > max(size, _MAX_GAP_BYTES):
            continue
        whole = numpy.frombuffer((ctypes.c_char * (high - low)).from_address(low), "u1")
        for array in group:
            reductions[id(array)] = view, (whole, array.shape, array.dtype, array.ctypes.data - low, array.strides, array.flags.writeable)
    return reductions
