"""What a call needs of this process besides its pickle: the state of the user's modules, which workers import anew."""

import contextlib
import enum
import functools
import glob
import hashlib
import importlib.util
import io
import operator
import os
import pickle
import re
import sys
import types
from collections.abc import Callable
from typing import Any

from . import _identity, _memmaps, _objects, _pickler, _script, _settings, _worker
from ._installed import is_installed
from ._objects import path_of
from ._show import warn
from ._source import nested_code, source, used_whole, uses
from ._worker import ASSIGN, CACHED, COMPARE, GENERATORS, LARGE, OUTLINE, SCRIPT, SETTINGS

# A larger variable is most likely a model or a table that the import loads, so it travels in a file that workers read only if they must.
_MAX_VARIABLE_BYTES = 4 << 20
_MAX_GENERATORS = 10_000  # that are kept to find those that items share
_SEEDERS = {"seed", "setstate", "set_state"}
_IMPORTERS = {"import_module", "__import__", "resolve_name", "exec_module", "run_module", "run_path"}
_ARGV_READERS = {"argv", "parse_args", "parse_known_args", "parse_intermixed_args", "docopt"}
_KERNEL_FILE = re.compile(r"kernel.*\.json$")  # Jupyter's argument

_configured = {"decimal", "logging", "sys", "warnings"}  # the modules whose settings travel. Workers may have to import them for that.


@functools.lru_cache(maxsize=None)
def _is_own_file(path: str) -> bool:
    return not is_installed(path) and not any(os.path.abspath(path) in _recorded(os.path.abspath(entry)) for entry in sys.path)


@functools.lru_cache(maxsize=None)
def _recorded(directory: str) -> set[str]:
    """Returns the files that `pip install --target` has put in a directory, and their directories."""
    files: set[str] = set()
    for record in () if is_installed(directory) else glob.glob(os.path.join(glob.escape(directory), "*.dist-info", "RECORD")):
        with contextlib.suppress(OSError), open(record, encoding="utf-8", errors="replace") as lines:
            files.update(os.path.normpath(os.path.join(directory, line.partition(",")[0])) for line in lines)
    return files | {os.path.dirname(file) for file in files} - {directory}


def is_own(module: object) -> bool:
    """Reports whether it is a module of the user's project, other than the script."""
    if not issubclass(type(module), types.ModuleType):
        return False
    variables = object.__getattribute__(module, "__dict__")  # this does not load a lazy module
    path = variables.get("__file__") or next(iter(variables.get("__path__") or ()), None)
    return (isinstance(path, str) and _is_own_file(path)
            and variables["__name__"].partition(".")[0] not in ("__main__", "cloudpickle", _worker.returns.NAME, __package__))


@functools.lru_cache(maxsize=1)
def _own_modules(names: tuple[str, ...]) -> list[str]:
    return [name for name in names if is_own(sys.modules.get(name))]


class _TooLarge(Exception):
    pass


class _LimitedFile(io.BytesIO):
    def write(self, data: Any) -> int:
        if self.tell() + memoryview(data).nbytes > _MAX_VARIABLE_BYTES:
            raise _TooLarge
        return super().write(data)


class LargeValues:
    """Keeps the pickles of large variables in files. An Executor would otherwise pickle them for each call."""

    def __init__(self, write: Callable[[str, bytes], object]) -> None:
        self._write = write  # of the session's scratch
        self._known: dict[tuple[str, str], tuple[object, int, str]] = {}  # the value, its length and its digest

    def add(self, piece: tuple[str, str], value: Any, dump: Callable[[], bytes]) -> str:
        """Returns the digest that names the file. A variable is pickled again if it has another value or length."""
        length = operator.length_hint(value)
        known = self._known.get(piece)
        if not known or known[0] is not value or known[1] != length:
            data = dump()
            known = self._known[piece] = value, length, hashlib.sha256(data).hexdigest()
            self._write("lib/" + known[2], data)
        return known[2]


class Survey:
    """Pickles values, and follows their code into the user's modules."""

    def __init__(self, earlier: dict[int, object] | None = None, share: Callable[[Any], Any] | None = None,
                 large: LargeValues | None = None) -> None:
        self._large = large
        self.large: dict[tuple[str, str], object] = {}  # the state that travels in files
        self.has_generators = False  # the function has some, of which each worker gets a copy
        self._share = share  # returns the reductions of arrays that travel by their files
        self.sent = _worker.returns.Sent()
        self._earlier = {} if earlier is None else earlier  # the random generators of earlier items, by ID
        self._met: dict[int, object] = {}  # those of the present one
        self.shared: set[bytes] = set()  # the fingerprints of those that several have
        self.owners: dict[str, Any] = {}  # the modules, and what in them travels by its name, by names for pkgutil.resolve_name
        self.values: dict[tuple[str, str], object] = {}  # the state that travels
        self.expected: dict[tuple[str, str], object] = {}  # the state that workers only compare with theirs
        self.pieces: set[tuple[str, str]] = set()  # the state that the code may use, whether or not it travels
        self.settings: dict[str, dict[str, object]] = {}  # the values that the user's code has assigned to each package
        self.names: set[str] = set()  # all that the code mentions
        self._assigned: set[tuple[str, str]] = set()  # the variables of modules that it sets
        self._seen: dict[int, object] = {}
        self._generators: list[object] = []  # in the last pickle
        self._whole: set[str] = set()  # the names that the code uses as values
        self._aliases: dict[str, set[str]] = {}  # the variables that hold each module
        self._held: set[str] = set()  # the modules within pickles
        self._reflects = False  # the code may use variables that it does not name
        self._loads_unknown_code = False  # the code imports modules that this process has not loaded, which may use anything

    def dumps(self, value: object) -> bytes:
        if type(value) in _worker.PLAIN:
            nan = _identity.nan_name(value)
            return _identity.by_name(nan) if nan else _worker.dumps(value)
        file = io.BytesIO()
        pickler = _pickler.pickler()(file, self._visit)
        pickler.share, pickler.sent = self._share, self.sent
        pickler.dump(value)
        return file.getvalue()

    def _dump_intact(self, value: object, new_file: type[io.BytesIO]) -> bytes:
        """Pickles a value, and does so again if that has lost identities."""
        ndarray, arrays, frames = getattr(sys.modules.get("numpy"), "ndarray", None), {}, []

        def visit(part: Any) -> None:
            self._visit(part)
            if type(part) is ndarray and part.size and not part.dtype.hasobject and _memmaps.mapping(part) is None:
                arrays[id(part)] = part
            elif str(type(part).__module__).startswith("pandas"):
                frames.append(part)

        def dump(visit: Any, views: dict[int, Any], nans: bool) -> bytes:
            kind = _pickler.pickler()
            if nans:
                kind = type("Pickler", (kind,), {"persistent_id": staticmethod(_identity.nan_name)})
            file = new_file()
            pickler = kind(file, visit)
            pickler.share, pickler.sent, pickler.views = self._share, self.sent, views
            pickler.dump(value)
            return _identity.with_names(file.getvalue()) if nans else file.getvalue()

        data = dump(visit, {}, False)
        if frames and arrays:  # pandas may share memory only until a write, and its copies would not know that
            _pickler.pickler()(types.SimpleNamespace(write=id), lambda part: arrays.pop(id(part), None)).dump(frames)
        views = _identity.views(arrays.values())
        nans = _identity.PICKLED_NAN in data
        return dump(None, views, nans) if views or nans else data

    def dump_function(self, function: object) -> bytes:
        try:
            data = self._dump_intact(function, io.BytesIO)
            self.has_generators = bool(self._generators)
            return data
        except Exception as error:
            script = vars(sys.modules["__main__"])
            for name in sorted(self.names.intersection(script), key=lambda name: (callable(script[name]), name)):
                try:
                    Survey().dumps(script[name])
                except Exception as cause:
                    if str(cause) == str(error):
                        raise pickle.PicklingError(f"it uses {name}: {error}") from error
            raise

    def dump_item(self, item: object) -> bytes:
        data = self.dumps(item)
        self.note_shared()
        return data

    def note_shared(self) -> None:
        """Ends an item or a call. It adds those of its generators to `shared` that an earlier one has too."""
        if self._met:
            self.shared.update(_worker.calls.fingerprint(generator) for key, generator in self._met.items() if key in self._earlier)
            if len(self._earlier) < _MAX_GENERATORS:
                self._earlier.update(self._met)
            self._met, self._generators = {}, []

    def state(self) -> _worker.State:
        """Returns each piece of state that the code may use."""
        found: dict[tuple[str, str], tuple[int, bytes]] = {}
        script = self._dump_script()
        while (todo := [piece for piece in self._all_pieces() if piece not in found]) or self._add_subclasses(found):
            for path, name in todo:
                found[path, name] = self._dump_piece(path, name)
        self.pieces = set(found)
        if script:
            found["__main__", SCRIPT] = ASSIGN, pickle.dumps(script)
        self._add_settings(found)
        sources = filter(None, (source(owner) for owner in self.owners.values() if is_own(owner)))
        if self._loads_unknown_code or _ARGV_READERS & self.names.union(*(file.names for file in sources)):
            self.values["sys", "argv"] = [word for word in sys.argv[1:] if not _KERNEL_FILE.search(word)]
        # Subclasses come first, since creating them may change the rest. The names of a class are compared after the assignments.
        return sorted(((*key, *piece) for key, piece in found.items() if piece[1]),
                      key=lambda p: (p[1] != "__subclasses__", p[1] == "__dict__", p))

    def _add_settings(self, found: dict[tuple[str, str], tuple[int, bytes]]) -> None:
        """Adds what libraries keep for the whole process, such as the precision of decimal."""
        for path in _settings.MODULES:
            if not (module := sys.modules.get(path)):
                continue
            try:
                settings = _worker.read(module, SETTINGS)
                if changes := _settings.changes(module, settings):
                    self.values[path, SETTINGS] = changes
                    _configured.add(path)
                if path in _configured:
                    found[path, SETTINGS] = ASSIGN, _dump_settings(settings)
            except Exception as error:  # another version may keep them elsewhere
                warn(f"workers do not get the settings of {path}: {error!r}\nmake them in the function")

    @property
    def seeders(self) -> list[str]:
        """The methods by which the code may give a generator a state of its own for each call."""
        return sorted(self.names & _SEEDERS)

    def local_classes(self) -> list[type]:
        """Returns the classes that it has met and that workers cannot import."""
        return [seen for seen in self._seen.values()
                if isinstance(seen, type) and seen.__module__ != "builtins" and not _objects.is_importable(seen)]

    def _dump_script(self) -> list[object]:
        """Returns the entries of _settings.Script. The present value is the right one whether or not its assignment has run."""
        entries: dict[object, object] = {}
        for statement in _script.statements(_own_modules(tuple(sys.modules))):
            (top, *inner), steps = statement.origin.split("."), statement.steps
            if not (package := sys.modules.get(top)) or is_own(package):
                continue
            try:
                origin = sys.modules.get(statement.origin) or functools.reduce(getattr, inner, package)
                owner = _settings.follow(origin, steps[:-1])
                value = vars(owner)[steps[-1][1]] if isinstance(owner, type) else _settings.follow(owner, steps[-1:])
                data = self._dump_intact(value, _LimitedFile)
            except Exception:  # the statement has not run, or its value cannot travel
                continue
            self.settings.setdefault(top, {})[f"{statement.text} {steps}"] = value
            place = f"{statement.block.file}:{statement.line}: {statement.text}"
            key = statement.origin, statement.text, ascii(steps), statement.importer()
            entries[key] = place, statement.origin, steps, data, statement.importer()
        return list(entries.values())

    def _add_subclasses(self, found: dict[tuple[str, str], tuple[int, bytes]]) -> bool:
        """Adds the script's classes that the code may find only through their bases, and reports whether there are new ones."""
        key = "__main__", "__subclasses__"
        if key[1] not in self.names:
            return False
        bases = [seen for seen in self._seen.values() if isinstance(seen, type)
                 and str(seen.__module__).partition(".")[0] not in sys.stdlib_module_names - {"__main__"}]
        classes: list[type] = [cls for base in bases for cls in type.__subclasses__(base) if cls.__module__ == "__main__"]
        if classes == self.values.get(key, []):
            return False
        self.values[key] = classes
        try:
            found[key] = ASSIGN, self._dump_intact(classes, io.BytesIO)
        except Exception as error:
            warn(f"in workers, __subclasses__ lacks classes of the script: {error}\nmove them to a module")
            return False
        return True

    def _all_pieces(self) -> list[tuple[str, str]]:
        if self._loads_unknown_code:
            for module in filter(is_own, list(sys.modules.values())):
                self._add_module(module)
                self.names.update(name for name in vars(module) if name[0] != "_")
        return [(path, name) for path, owner in self.owners.items() for name in self._pieces(owner)]

    def _pieces(self, owner: Any) -> list[str]:
        """Returns names for _worker.read."""
        space, module = _objects.space(owner), isinstance(owner, types.ModuleType)
        if type(owner) is _worker.CACHED_FUNCTION:
            return [CACHED, *(self.names.intersection(_objects.attributes(owner)) if _objects.is_importable(owner) else ())]
        known = space.keys() | file.variables if module and (file := source(owner)) else space  # the script may have deleted some
        names = [name for name in self.names.intersection(known) if not name.startswith("__")]
        if not module or self._reflects or self._loads_unknown_code or self._is_value(owner.__name__):
            public = {name: _objects.resolved(value) for name, value in list(space.items()) if name[0] != "_"}
            names += [name for name, value in public.items() if not callable(value) and not issubclass(type(value), types.ModuleType)]
        if isinstance(owner, type):
            names += [name for name, value in space.items() if type(_objects.unwrap(value)) is _worker.FUNCTION and "annotate" not in name]
            names += ["__subclasses__"] if "__subclasses__" in self.names else []
            names += ["__dict__", *([_objects.VIRTUAL] if _objects.virtual_subclasses(owner) else [])]
        elif type(owner) is _worker.FUNCTION:
            names += [name for name in ("__code__", "__defaults__", "__kwdefaults__") if getattr(owner, name)]
            names += ["__closure__"] if owner.__closure__ and is_own(_module_of(owner)) else []
        elif not module:
            names += _objects.attributes(owner).keys() & {"_value_"}
        return list(dict.fromkeys(names))

    def _is_value(self, module: str) -> bool:
        """Reports whether the code hands a module on, or gets it as a value, so that any of its variables may be read."""
        names = {module.rpartition(".")[2], *self._aliases.get(module, ())}
        if names & self._whole:
            return True
        is_named = module in self._aliases or bool(names & self.names)
        return module in self._held and not is_named

    def _add_module(self, module: Any) -> None:
        if is_own(module):
            self.owners[module.__name__] = module

    def _dump_piece(self, path: str, name: str) -> tuple[int, bytes]:
        """The pickle is empty for what is left to the import."""
        owner, self._generators = self.owners[path], []
        value = _worker.read(owner, name)
        action = ASSIGN if name in _objects.space(owner) and name != "__dict__" else COMPARE
        if name == CACHED and not value:
            return action, b""
        if _objects.is_lazy_import(value):  # like an import within a function
            with contextlib.suppress(ImportError, ValueError):
                self._visit_import(_objects.lazy_target(value), ())
            return action, b""
        if isinstance(owner, type) and hasattr(type(value), "__get__") and not _holds_values(type(value)):
            method = _objects.unwrap(value)
            if type(method) is not _worker.FUNCTION or _module_of(method) is not sys.modules["__main__"]:
                self.expected[path, name] = outline = _worker.outline(value, 0)
                return OUTLINE, _worker.dumps(outline) if type(method) is _worker.FUNCTION else b""
        try:
            try:
                data = self._dump_intact(value, _LimitedFile)
            except _TooLarge:
                if name == CACHED or (path, name) in self._assigned or not self._large:  # each worker loads its own
                    return action, b""
                digest = self._large.add((path, name), value, lambda: self._dump_intact(value, io.BytesIO))
                self.large[path, name] = value
                return LARGE, pickle.dumps((action, digest))
        except Exception:  # such as a lock or a connection. A private one is most likely created at its first use.
            private = name[0] == "_" and action == ASSIGN and not _objects.is_contextual(value)
            return OUTLINE, b"" if private else _worker.dumps(_worker.outline(value))
        if self._generators:  # each worker creates its own, which is a copy if it has the same seed
            return GENERATORS, pickle.dumps([_worker.dumps(generator) for generator in self._generators])
        if name == CACHED:  # any trial call fills a cache, so `resume` must not compare it
            return action, data
        if action == ASSIGN or name == "__subclasses__":
            self.values[path, name] = value
        else:
            self.expected[path, name] = value
        return action, data

    def _visit(self, value: Any) -> None:
        kind = type(value)
        if id(kind) not in self._seen and is_own(sys.modules.get(str(kind.__module__))):  # a pickle by name does not hold it
            self._visit_class(kind)
        if issubclass(kind, types.FunctionType):
            self._visit_function(value)
        elif issubclass(kind, types.ModuleType):
            if is_own(value):
                self.owners[value.__name__] = value
                self._held.add(value.__name__)
        elif issubclass(kind, type):
            self._visit_class(value)
        elif kind is _worker.CACHED_FUNCTION:
            function = value.__wrapped__
            self._visit(function)
            if type(function) is _worker.FUNCTION and (function.__module__ == "__main__" or is_own(_module_of(function))):
                self.owners[_objects.cache_path(value)] = value
        elif _worker.calls.is_generator(value):
            if not _objects.global_generator(value):
                self._generators.append(value)
                self._met[id(value)] = value
        elif str(kind.__module__).startswith("tqdm.") and any(base.__name__ == "tqdm" for base in kind.__mro__) and "fp" in vars(value):
            raise pickle.PicklingError("workers cannot update a progress bar\nupdate it in the loop over the results, or use progress=True")

    def _is_new(self, value: object) -> bool:
        new = id(value) not in self._seen
        self._seen[id(value)] = value
        return new

    def _visit_function(self, function: types.FunctionType) -> None:
        module = _module_of(function)
        if not self._is_new(function):
            return
        if is_own(sys.modules.get(function.__module__)):
            for suffix in "", ".__func__", ".__wrapped__", ".fget", ".fset":  # it may be a class method, decorated, or a property
                with contextlib.suppress(AttributeError, ValueError):  # it is local
                    if _objects.resolve(path := path_of(function) + suffix) is function:
                        self.owners[path] = function
        if is_own(module) or module in (None, sys.modules["__main__"]):
            self._add_module(module)
            cells = zip(function.__code__.co_freevars, function.__closure__ or ())
            closure = {name: cell.cell_contents for name, cell in cells if cell != _worker.EMPTY_CELL}
            for code in nested_code(function.__code__):
                self._whole |= used_whole(code)
                for name in code.co_names + code.co_freevars:
                    if is_own(held := _objects.resolved(closure.get(name, function.__globals__.get(name)))):
                        self._aliases.setdefault(held.__name__, set()).add(name)
                names, reflects, imports, assigned = uses(code)
                self._assigned.update((function.__globals__.get("__name__", ""), name) for name in assigned)
                self.names |= names
                self._reflects |= reflects
                self._loads_unknown_code |= bool(names & _IMPORTERS)
                for name, members in imports:
                    with contextlib.suppress(ImportError, ValueError):  # the call fails too, if it gets there
                        self._visit_import(importlib.util.resolve_name(name, function.__globals__.get("__package__")), members)
        for cell in function.__closure__ or ():  # a decorator has the user's function there
            with contextlib.suppress(ValueError):  # it is empty
                if callable(cell.cell_contents):
                    self._visit(cell.cell_contents)

    def _visit_import(self, name: str, members: tuple[str, ...]) -> None:
        top, module = name.partition(".")[0], sys.modules.get(name)
        self._add_module(module)
        self._add_module(sys.modules.get(top))
        if top in sys.modules:
            is_loaded = module is not None and all(member in vars(module) for member in members)
            self._loads_unknown_code |= is_own(sys.modules[top]) and not is_loaded
        elif spec := importlib.util.find_spec(top):
            self._loads_unknown_code |= any(map(_is_own_file, spec.submodule_search_locations or [spec.origin or "built-in"]))

    def _visit_class(self, cls: type) -> None:
        for base in cls.__mro__:
            if self._is_new(base) and is_own(sys.modules.get(base.__module__)):
                if _objects.is_importable(base):
                    self._add_class(base)
                for member in list(vars(base).values()):
                    for part in filter(callable, (member.fget, member.fset) if type(member) is property else [_objects.unwrap(member)]):
                        self._visit(part)

    def _add_class(self, cls: type) -> None:
        """Adds an importable class to the owners, with the objects in it and the instances of it that travel by their names."""
        path = path_of(cls)
        self.owners[path] = cls
        members = {**vars(cls), **vars(cls).get("_member_map_", {})}
        for name, member in members.items():
            function = _objects.unwrap(member)
            if type(member) is functools.singledispatchmethod:
                self.owners[f"{path}.{name}.register.__self__.dispatcher"] = member.dispatcher
            elif name == "__new__" and type(function) is _worker.FUNCTION and not _module_of(function):
                self.owners[f"{path}.{name}"] = function  # namedtuple has generated it
        for prefix, space in (path + ".", members), (cls.__module__ + ":", vars(sys.modules[cls.__module__])):
            for name, held in space.copy().items():
                if type(held) is cls and _is_reference(held) and self._is_new(held):
                    self.owners[prefix + name] = held


def _dump_settings(settings: object) -> bytes:
    """Each call has them, and pickle is ten times as fast as cloudpickle. It cannot send the script's code."""
    with contextlib.suppress(Exception):
        # Up to protocol 3, a reference to the script looks different from its name in a text, as in Python's own filter of warnings.
        if pickle.GLOBAL + b"__main__\n" not in (data := pickle.dumps(settings, 3)):
            return data
    return _worker.dumps(settings)


def _module_of(function: types.FunctionType) -> types.ModuleType | None:
    """Returns the module of its code. A decorator may have given it the `__module__` of another."""
    return sys.modules.get(function.__globals__.get("__name__", ""))


def _holds_values(kind: type) -> bool:
    """Reports whether a descriptor is state like any other object, and not code."""
    return kind in (functools.partial, functools.partialmethod) or is_own(sys.modules.get(kind.__module__))


def _is_reference(value: Any) -> bool:
    """Reports whether an object has attributes, but its pickle says only where to find it."""
    try:
        reduced: Any = _objects.attributes(value) and value.__reduce_ex__(4)
        if isinstance(reduced, str):
            return True
        has_no_state = len(reduced) == 2
        return has_no_state and (reduced[0] is not type(value) or isinstance(value, enum.Enum))
    except Exception:
        return False
