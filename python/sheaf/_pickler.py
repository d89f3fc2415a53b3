"""What only the caller's pickles hold: arrays in files, and variables that strings name."""

import functools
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


@functools.lru_cache(maxsize=1)
def pickler() -> Any:
    class Pickler(_worker.pickler()):  # type: ignore[misc]
        share: Any = None  # takes any object, and may return a reduction
        sent: Any = None  # notes the functions and classes
        views: dict[int, Any] = {}  # reductions, by ID

        def reducer_override(self, obj: Any) -> Any:
            if id(obj) in self.views:
                return self.views[id(obj)]
            if self.share and (reduced := self.share(obj)):
                return reduced
            reduced = super().reducer_override(obj)
            if type(obj) is _worker.FUNCTION and reduced is not NotImplemented and (named := spelled_globals(obj)):
                reduced[2][1]["__globals__"].update(named)
            return self.sent.reduce(obj, reduced) if self.sent else reduced

    return Pickler
