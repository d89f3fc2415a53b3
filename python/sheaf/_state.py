"""What a call needs of this process besides its pickle: the state of the user's modules, which workers import anew."""

import contextlib
import functools
import io
import pickle
import sys
import types
import warnings
from typing import Any

from . import _worker
from ._scratch import is_installed
from ._worker import ASSIGN, COMPARE, OUTLINE

# A larger variable is most likely a model or a table that the import loads. An Executor pickles the variables for each call.
_MAX_VARIABLE_BYTES = 4 << 20
_GENERATORS = {"Random", "Generator", "RandomState", "BitGenerator"}  # of random and numpy.random
_REFLECTION = {"getattr", "globals", "vars", "__dict__"}  # with these, code can use a variable without naming it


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
        self.owners: dict[str, Any] = {}  # the modules, their classes and their functions, by names for pkgutil.resolve_name
        self.values: dict[tuple[str, str], object] = {}  # the state that travels
        self._names: set[str] = set()  # all that the code mentions
        self._seen: dict[int, object] = {}
        self._generator = False

    def dumps(self, value: object) -> bytes:
        return _worker.dumps(value, self._visit)

    def dump_function(self, function: object) -> bytes:
        self._generator = False
        try:
            data = self.dumps(function)
        except Exception as error:
            script = vars(sys.modules["__main__"])
            for name in sorted(self._names.intersection(script), key=lambda name: (callable(script[name]), name)):
                try:
                    _worker.dumps(script[name])
                except Exception as cause:
                    if str(cause) == str(error):
                        raise pickle.PicklingError(f"it uses {name}: {error}") from error
            raise
        if self._generator:
            warnings.warn("the function uses a random generator, whose copies in the workers all yield the same numbers\n"
                          "create it in the function, or pass a seed or a generator with each item", RuntimeWarning)
        return data

    def state(self) -> _worker.State:
        """Returns each piece of state that the code may use."""
        found: dict[tuple[str, str], tuple[int, bytes]] = {}
        while todo := [(path, name) for path, owner in self.owners.items() for name in self._pieces(owner) if (path, name) not in found]:
            for path, name in todo:
                found[path, name] = self._dump_piece(path, name)
        if decimal := sys.modules.get("decimal"):
            context = _worker.read(decimal, "getcontext()")
            found["decimal", "getcontext()"] = ASSIGN, _worker.dumps(context)
            if repr(context) != repr(decimal.Context()):
                self.values["decimal", "getcontext()"] = repr(context)
        # Subclasses come first, since creating them may change the rest.
        return sorted(((*key, *piece) for key, piece in found.items() if piece[1]), key=lambda p: (p[1] != "__subclasses__", p))

    def _pieces(self, owner: Any) -> list[str]:
        """Returns names for _worker.read."""
        space, module = vars(owner), isinstance(owner, types.ModuleType)
        names = [name for name in self._names.intersection(space) if not name.startswith("__")]
        if not module or self._names & _REFLECTION:
            names += [name for name, value in space.items()
                      if name[0] != "_" and not callable(value) and not issubclass(type(value), types.ModuleType)]
        if isinstance(owner, type):
            names += [name for name, value in space.items() if type(_worker.unwrap(value)) is _worker.FUNCTION and "annotate" not in name]
            names += ["__subclasses__"] if "__subclasses__" in self._names else []
            names += ["__dict__"]
        elif not module:
            names += [name for name in ("__code__", "__defaults__", "__kwdefaults__") if getattr(owner, name)]
            names += ["__closure__"] if owner.__closure__ and is_own(_module_of(owner)) else []
        return list(dict.fromkeys(names))

    def _dump_piece(self, path: str, name: str) -> tuple[int, bytes]:
        """The pickle is empty for what is left to the import."""
        owner, file, self._generator = self.owners[path], _LimitedFile(), False
        value = _worker.read(owner, name)
        action = COMPARE if name.startswith("__") and (name == "__dict__" or name not in vars(owner)) else ASSIGN
        if isinstance(owner, type) and hasattr(type(value), "__get__"):
            method = _worker.unwrap(value)
            if type(method) is not _worker.FUNCTION or _module_of(method) is not sys.modules["__main__"]:
                return OUTLINE, _worker.dumps(_worker.outline(value, 0)) if type(method) is _worker.FUNCTION else b""
        try:
            _worker.pickler()(file, self._visit).dump(value)
        except _TooLarge:
            warnings.warn(f"{path.replace(':', '.')}.{name} has more than {_MAX_VARIABLE_BYTES >> 20} MiB, so workers use the value that "
                          "their import gives it\nif you have changed it, pass it with functools.partial", RuntimeWarning)
            return action, b""
        except Exception:  # such as a lock or a connection. A private one is most likely created at its first use.
            return OUTLINE, b"" if name[0] == "_" and action == ASSIGN else _worker.dumps(_worker.outline(value))
        if self._generator:
            return action, b""
        if action == ASSIGN or name == "__subclasses__":
            self.values[path, name] = value
        return action, file.getvalue()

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
        module = _module_of(function)
        if not self._is_new(function):
            return
        if is_own(sys.modules.get(function.__module__)):
            for suffix in "", ".__func__", ".__wrapped__":  # it may be a class method, or decorated
                with contextlib.suppress(AttributeError, ValueError):  # it is local
                    if _worker.resolve(path := f"{function.__module__}:{function.__qualname__}{suffix}") is function:
                        self.owners[path] = function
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
                for member in map(_worker.unwrap, list(vars(base).values())):
                    if callable(member):
                        self._visit(member)


def _module_of(function: types.FunctionType) -> types.ModuleType | None:
    """Returns the module of its code. A decorator may have given it the `__module__` of another."""
    return sys.modules.get(function.__globals__.get("__name__", ""))


def nested_code(code: types.CodeType) -> list[types.CodeType]:
    return [code, *(nested for inner in code.co_consts if isinstance(inner, types.CodeType) for nested in nested_code(inner))]
