"""What a call needs of this process besides its pickle: the variables of the user's modules, which workers import anew."""

import contextlib
import functools
import io
import sys
import types
import warnings
from typing import Any

from . import _worker
from ._scratch import is_installed

# A larger variable is most likely a model or a table that the import loads. An Executor pickles the variables for each call.
_MAX_VARIABLE_BYTES = 4 << 20
_GENERATORS = {"Random", "Generator", "RandomState", "BitGenerator"}  # of random and numpy.random


@functools.lru_cache(maxsize=None)
def _is_own_file(path: str) -> bool:
    return not is_installed(path)


def is_own(module: object) -> bool:
    """Reports whether it is a module of the user's project, other than the script."""
    if not issubclass(type(module), types.ModuleType):
        return False
    variables = object.__getattribute__(module, "__dict__")  # this does not load a lazy module
    path = variables.get("__file__") or next(iter(variables.get("__path__") or ()), None)
    return isinstance(path, str) and _is_own_file(path) and variables["__name__"].partition(".")[0] not in ("__main__", __package__)


class _TooLarge(Exception):
    pass


class _LimitedFile(io.BytesIO):
    def write(self, data: Any) -> int:
        if self.tell() + memoryview(data).nbytes > _MAX_VARIABLE_BYTES:
            raise _TooLarge
        return super().write(data)


class Survey:
    """Pickles values, and follows their code into the user's modules."""

    def __init__(self) -> None:
        self.owners: dict[str, Any] = {}  # the modules and their classes, by names for pkgutil.resolve_name
        self._names: set[str] = set()  # all that the code mentions
        self._seen: dict[int, object] = {}
        self._generator = False

    def dumps(self, value: object) -> bytes:
        return _worker.dumps(value, self._visit)

    def dump_function(self, function: object) -> bytes:
        self._generator = False
        data = self.dumps(function)
        if self._generator:
            warnings.warn("the function uses a random generator, whose copies in the workers all yield the same numbers\n"
                          "create it in the function, or pass a seed or a generator with each item", RuntimeWarning)
        return data

    def variables(self) -> list[tuple[str, str, bytes]]:
        """Returns the owner, the name and the pickle of each variable that the code may use."""
        found: dict[tuple[str, str], bytes] = {}
        while todo := [(owner, name) for owner, space in self.owners.items() for name in self._names.intersection(vars(space))
                       if (owner, name) not in found and not name.startswith("__")]:
            for owner, name in todo:
                found[owner, name] = self._dump_variable(owner, name)
        return sorted((*key, data) for key, data in found.items() if data)

    def _dump_variable(self, owner: str, name: str) -> bytes:
        """Returns nothing for a variable that is left to the import."""
        value, file, self._generator = vars(self.owners[owner])[name], _LimitedFile(), False
        if ":" in owner and hasattr(type(value), "__get__"):
            return b""
        try:
            _worker.pickler()(file, self._visit).dump(value)
        except _TooLarge:
            warnings.warn(f"{owner.replace(':', '.')}.{name} has more than {_MAX_VARIABLE_BYTES >> 20} MiB, so workers use the value that "
                          "their import gives it\nif you have changed it, pass it with functools.partial", RuntimeWarning)
            return b""
        except Exception:  # such as a lock or a connection
            return b""
        return b"" if self._generator else file.getvalue()

    def _visit(self, value: Any) -> None:
        kind = type(value)
        if issubclass(kind, types.FunctionType):
            self._visit_function(value)
        elif issubclass(kind, types.ModuleType):
            if is_own(value):
                self.owners[value.__name__] = value
        elif issubclass(kind, type):
            self._visit_class(value)
        elif kind is _worker.CACHED_FUNCTION:
            self._visit(value.__wrapped__)
        elif str(kind.__module__).startswith(("random", "numpy.random")) and not _worker.global_generator(value):
            self._generator |= any(base.__name__ in _GENERATORS for base in kind.__mro__)

    def _is_new(self, value: object) -> bool:
        new = id(value) not in self._seen
        self._seen[id(value)] = value
        return new

    def _visit_function(self, function: types.FunctionType) -> None:
        module = sys.modules.get(function.__globals__.get("__name__", ""))
        if not self._is_new(function):
            return
        if is_own(module) or module in (None, sys.modules["__main__"]):
            self._visit(module)
            for code in nested_code(function.__code__):
                self._names.update(code.co_names)
                for name in code.co_names:  # the function may import it
                    self._visit(sys.modules.get(name))
        for cell in function.__closure__ or ():  # a decorator has the user's function there
            with contextlib.suppress(ValueError):  # it is empty
                if callable(cell.cell_contents):
                    self._visit(cell.cell_contents)

    def _visit_class(self, cls: type) -> None:
        for base in cls.__mro__:
            if self._is_new(base) and is_own(sys.modules.get(base.__module__)):
                if _worker.is_importable(base):
                    self.owners[f"{base.__module__}:{base.__qualname__}"] = base
                for member in list(vars(base).values()):
                    if isinstance(member, (staticmethod, classmethod)):
                        member = member.__func__
                    elif isinstance(member, property):
                        member = member.fget
                    elif isinstance(member, functools.cached_property):
                        member = member.func
                    if callable(member):
                        self._visit(member)


def nested_code(code: types.CodeType) -> list[types.CodeType]:
    return [code, *(nested for inner in code.co_consts if isinstance(inner, types.CodeType) for nested in nested_code(inner))]
