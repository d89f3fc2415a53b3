"""Finds what the caller has undone. Copying state into a used worker can add and overwrite, but not remove or bring back."""

import collections
import contextlib
import sys
import types
import weakref
from typing import Any

from . import _objects, _worker
from ._state import Survey

_GONE = object()


class Copied:
    """What calls have copied into the workers of one pool."""

    def __init__(self) -> None:
        self._variables: dict[tuple[str, str], tuple[Any, object]] = {}  # of modules and their classes: the owner and the value
        self._settings: dict[object, object] = {}  # assignments to packages, and levels of loggers
        # Of the classes that travel by value: the attributes, and the hash of the last pickle, and those of all so far.
        self._classes: weakref.WeakKeyDictionary[type, tuple[set[str], int, set[int]]] = weakref.WeakKeyDictionary()

    def add(self, survey: Survey, state: _worker.State) -> bool:
        """Notes a call, and reports whether those workers can run it. If not, they can run no other."""
        return self._add_variables(survey, state) & self._add_settings(survey) & self._add_classes(survey)

    def _add_variables(self, survey: Survey, state: _worker.State) -> bool:
        # All count, also those that this call does not name: its pickles may refer to them.
        fits = all(_overwrites(_objects.space(owner).get(name, _GONE), old) for (_, name), (owner, old) in self._variables.items())
        sent = {(path, name) for path, name, action, _ in state if action in (_worker.ASSIGN, _worker.LARGE)} & survey.pieces
        fits &= self._variables.keys().isdisjoint(survey.pieces - sent)
        for path, name in sent:
            if (owner := survey.owners.get(path)) is not None and name in _objects.space(owner):
                self._variables[path, name] = owner, _objects.space(owner)[name]
        return fits

    def _add_settings(self, survey: Survey) -> bool:
        old = self._settings
        self._settings = {(package, text): value for package, values in survey.settings.items() for text, value in values.items()}
        self._settings.update(_worker.read(sys.modules["logging"], _worker.SETTINGS)[0])
        return all(_overwrites(self._settings.get(key, _GONE), value) for key, value in old.items())

    def _add_classes(self, survey: Survey) -> bool:
        """A worker has one copy of a class, which each new pickle updates. It does not load a pickle again that it has kept."""
        fits = True
        for cls in survey.local_classes():
            with contextlib.suppress(Exception):  # then it has not travelled
                version = hash(survey.dumps(cls))
                inherited = collections.ChainMap(*(dict(vars(base)) for base in cls.__bases__))  # cloudpickle omits what equals those
                names = {name for name, value in vars(cls).items() if inherited.get(name, _GONE) is not value}
                old, last, versions = self._classes.get(cls, (names, version, set()))
                fits &= old <= names and (version == last or version not in versions)
                versions.add(version)
                self._classes[cls] = names, version, versions
        return fits


def _overwrites(new: object, old: object) -> bool:
    """Reports whether a copy can replace the old value. The code of modules travels by its name, which may lead to a patch there."""
    is_method = type(new) in (types.MethodType, types.BuiltinMethodType)  # each access creates a new one
    if new is old or (is_method and new == old):
        return True
    code = _objects.unwrap(new)
    return new is not _GONE and (not callable(code) or getattr(code, "__module__", "") == "__main__")
