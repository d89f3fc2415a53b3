"""Functions and classes that travel by value come back as the caller's own objects.

A worker has a copy of this module, which therefore needs only the standard library. Pickles know it by one name on both sides.
"""

from __future__ import annotations

import contextvars
import hashlib
import os
import pickle
import sys
import types
import weakref
from typing import Any, Container, Tuple

NAME = "sheaf_returns"
_Tag = Tuple[bytes, bytes]  # a digest that the same definition has in every process, and a random ID of the object
_AS_SENT = "__sheaf_sent__"  # in a worker's copy of the script's variables: their values when they arrived
_FUNCTION: Any = types.FunctionType
EMPTY_CELL = types.CellType() if sys.version_info >= (3, 8) else None
_MAX_DESCRIBED = 100  # characters of a string

_ids: weakref.WeakKeyDictionary[Any, bytes] = weakref.WeakKeyDictionary()  # of what this process has sent
_tags: weakref.WeakKeyDictionary[Any, _Tag] = weakref.WeakKeyDictionary()  # of what it has received as a worker
_declarations: dict[str, object] = {}  # the NewTypes, aliases and the like that this process has sent or received, by their definitions
_loading: contextvars.ContextVar[Sent | None] = contextvars.ContextVar("loading", default=None)


class Sent:
    """The functions and classes that a map or a call has sent."""

    def __init__(self) -> None:
        self.resumes = False  # results may have the IDs of an earlier run, which has sent the same definitions
        self._objects: dict[bytes, dict[bytes, Any]] = {}  # by the parts of their tags
        self._tags: dict[int, _Tag] = {}

    def reduce(self, obj: Any, reduced: Any) -> Any:
        """Adds a tag to the reduction of a function or a class."""
        if not _is_code(obj, reduced) or str(obj.__module__).partition(".")[0] == "sheaf":
            return reduced
        if not (tag := self._tags.get(id(obj))):
            tag = self._tags[id(obj)] = _describe(obj), _ids.setdefault(obj, os.urandom(12))
            self._objects.setdefault(tag[0], {})[tag[1]] = obj
        return _tagged(tag, reduced, type(obj) is _FUNCTION and obj.__globals__ is _script())

    def find(self, tag: _Tag) -> Any:
        alike = self._objects.get(tag[0], {})
        return next(iter(alike.values())) if self.resumes and len(alike) == 1 else alike.get(tag[1])

    def loads(self, data: bytes) -> Any:
        """Loads a result or an item in the caller."""
        token = _loading.set(self)
        try:
            return pickle.loads(data)
        finally:
            _loading.reset(token)


def reduce_result(obj: Any, reduced: Any, main_classes: Container[str]) -> Any:
    """Returns the reduction in a worker. It holds a copy too, for when the caller cannot tell which object it is."""
    if not _is_code(obj, reduced):
        return reduced
    tag = _tags.get(obj)
    if isinstance(obj, type) and obj.__module__ == "__main__" and obj.__qualname__ in main_classes:
        return _named, (tag, obj.__qualname__)
    if type(obj) is _FUNCTION and (as_sent := obj.__globals__.get(_AS_SENT)) is not None:
        used = reduced[2][1]["__globals__"]
        if tag or all(name in as_sent and as_sent[name] is value for name, value in used.items()):  # else it needs the worker's
            used.clear()
            return _tagged(tag, (_in_script, (obj.__code__, reduced[1][4]), *reduced[2:]), True)
    return _tagged(tag, reduced, False) if tag else reduced


def _is_code(obj: Any, reduced: Any) -> bool:
    """Reports whether it is a function or a class that travels by value."""
    if reduced is NotImplemented or len(reduced) <= 2:
        return False
    kind = type(obj)
    return kind is _FUNCTION or issubclass(kind, type) or kind.__name__ == "_lru_cache_wrapper"


def _describe(obj: Any) -> bytes:
    """Returns a digest that tells most functions apart, without pickling what they hold."""
    parts: list[Any] = [type(obj).__name__, getattr(obj, "__qualname__", "")]
    function: Any = obj if isinstance(obj, type) else getattr(obj, "__wrapped__", obj)
    if type(function) is _FUNCTION:
        code, cells = function.__code__, [cell for cell in function.__closure__ or () if cell != EMPTY_CELL]
        parts += [obj is function, code.co_code, *code.co_names, *code.co_consts, *(function.__defaults__ or ())]
        parts += [cell.cell_contents for cell in cells]
    return hashlib.sha256(ascii([_summary(part) for part in parts]).encode()).digest()[:12]


def _summary(value: Any) -> object:
    """Returns a short form of a simple value that is the same in every process, and None for anything else."""
    kind = type(value)
    if kind in (str, bytes):
        return value[:_MAX_DESCRIBED]
    if kind in (int, bool):
        return hex(value)
    if kind is float:
        return value
    return value.__qualname__ if kind is _FUNCTION else None


def _script() -> dict[str, Any]:
    return vars(sys.modules["__main__"])


def _tagged(tag: _Tag | None, reduced: Any, of_script: bool) -> Any:
    return _create, (tag, *reduced[:2]), (reduced[5] if len(reduced) > 5 else None, reduced[2], of_script), None, None, _fill


def _create(tag: _Tag | None, create: Any, args: Any) -> Any:
    sent = _loading.get()
    if sent and tag and (own := sent.find(tag)) is not None:
        return own
    obj = create(*args)
    if tag and not sent:
        _tags[obj] = tag
    return obj


def _fill(obj: Any, whole: Any) -> None:
    fill, state, of_script = whole
    if _loading.get() and obj in _ids:  # cloudpickle would replace the methods of a class with copies
        return
    if not fill:
        vars(obj).update(state)
    elif not of_script:
        fill(obj, state)
    elif obj.__globals__ is _script():
        builtins = obj.__globals__["__builtins__"]  # cloudpickle replaces it
        fill(obj, state)
        obj.__globals__["__builtins__"] = builtins
    else:
        obj.__globals__.setdefault(_AS_SENT, {}).update(state[1]["__globals__"])
        fill(obj, state)


def _in_script(code: types.CodeType, closure: Any) -> Any:
    return _FUNCTION(code, _script(), None, None, closure)


def _named(tag: _Tag | None, name: str) -> Any:
    import pkgutil
    return _create(tag, pkgutil.resolve_name, ("__main__:" + name,))


def reduce_declaration(obj: Any, definition: str, create: Any, args: Any, *state: Any) -> Any:
    """Declared types compare by identity, so a process must have one for the function, the items and the results."""
    definition = next((known for known, held in list(_declarations.items()) if held is obj), definition)  # a copy has another module
    _declarations[definition] = obj
    return (_declare, (definition, create, args), *state)


def _declare(definition: str, create: Any, args: Any) -> object:
    if definition not in _declarations:
        _declarations[definition] = create(*args)
    return _declarations[definition]


for _function in _create, _declare, _fill, _in_script, _named:
    _function.__module__ = NAME
