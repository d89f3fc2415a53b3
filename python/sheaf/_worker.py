"""The worker, and the files that it exchanges with the caller.

It runs as a script on nodes that have neither this package nor, perhaps, the caller's version of Python. So it imports only the standard
library until it has checked the version, and then the copy of cloudpickle beside it.

A batch is a file of pickles, each after its length. Each attempt at a partition writes a file with a record for each item.
"""

from __future__ import annotations

import collections
import contextlib
import enum
import faulthandler
import functools
import gc
import hashlib
import importlib
import importlib.machinery
import io
import json
import operator
import os
import pickle
import re
import struct
import sys
import types
from typing import IO, Any, Callable, Container, Iterator, List, NamedTuple, Tuple

HELPERS = "calls", "copies", "listener", "objects", "pace", "returns", "settings"  # the modules of which a worker has a copy
calls, copies, listener, objects, pace, returns, settings = (
    importlib.import_module(f"{__package__}._{name}" if __package__ else f"sheaf_{name}") for name in HELPERS)
returns = sys.modules.setdefault(returns.NAME, returns)  # a worker that calls sheaf.map has one already

LENGTH = struct.Struct("<Q")
HEADER = struct.Struct("<BQQQB")  # the status, and the lengths of the other fields of a Record

RETURNED = 0  # the payload is the pickle of the result
RAISED = 1  # it is the pickle of the traceback and of the exception's pickle
FATAL = 2  # likewise, but no item can run
SKIPPED = 3  # the caller has the record with this key
USED = 4  # of no item: the pickle of the packages and the environment variables that the worker has used so far

# What a worker does with a piece of the caller's state, if its own differs. It raises for whatever it cannot assign.
ASSIGN = 0
COMPARE = 1
OUTLINE = 2  # compare only outlines
LARGE = 3  # the pickle has one of the above, and the digest that names the file with the value
GENERATORS = 4  # it has the pickles of the random generators in the value, which is left to the import
State = List[Tuple[str, str, int, bytes]]  # the owner, the name, one of those, and the pickle
SETTINGS = "settings()"  # the name of the state of some modules that are not the user's
SCRIPT = "script()"  # of what the user's code does to packages
CACHED = "cached()"  # of the results in a cache of functools

# The caller knows the warnings of workers by these.
STATE_HINT = "if you have changed it, do that in the module or the function, or pass it with functools.partial"
PATH_HINT = "return a relative path, without resolve() or abspath()"

PLAIN = objects.PLAIN
EMPTY_CELL = returns.EMPTY_CELL
FUNCTION: Any = types.FunctionType
CACHED_FUNCTION: Any = type(functools.lru_cache(maxsize=1)(len))


class Record(NamedTuple):
    status: int
    payload: bytes
    stdout: bytes = b""
    stderr: bytes = b""
    key: bytes = b""  # for resuming, if only the worker knows it

    def write(self, file: IO[bytes]) -> None:
        file.write(HEADER.pack(self.status, len(self.payload), len(self.stdout), len(self.stderr), len(self.key)))
        file.writelines(self[1:])


def read_pickles(file: IO[bytes]) -> Iterator[bytes]:
    for header in iter(lambda: file.read(LENGTH.size), b""):
        yield file.read(LENGTH.unpack(header)[0])


def result_name(run: str, partition: object, attempt: object) -> str:
    return f"{run}-{partition}-{attempt}"


def dumps(value: object, visit: Callable[[Any], None] | None = None, main_classes: Container[str] | None = None) -> bytes:
    """Only what a call returns or raises has main_classes."""
    if type(value) in PLAIN:
        return pickle.dumps(value, pickle.HIGHEST_PROTOCOL)
    file = io.BytesIO()
    pickler()(file, visit, main_classes).dump(value)
    return file.getvalue()


def read(owner: Any, name: str) -> Any:
    """Returns a piece of the state of a module, a class or a function."""
    if name == "__subclasses__":
        return type.__subclasses__(owner)
    if name == "__dict__":
        return sorted(key for key in vars(owner) if key[0] != "_")
    if name == "__code__":
        return outline(owner)
    if name == "__closure__":
        return [outline(cell.cell_contents) for cell in owner.__closure__ if cell != EMPTY_CELL]
    if name in ("__defaults__", "__kwdefaults__"):
        return getattr(owner, name)
    if name == CACHED:
        return objects.cached_results(owner)
    if name == SETTINGS:
        return settings.read(owner)
    if name == objects.VIRTUAL:
        return objects.virtual_subclasses(owner)
    if name == "registry" and objects.is_dispatcher(owner):
        return dict(owner.registry)
    return objects.resolved(objects.space(owner).get(name, "\0deleted"))


def write(owner: Any, name: str, value: Any) -> None:
    if name == SETTINGS:
        settings.write(owner, value)
    elif name == objects.VIRTUAL:
        for cls in value:
            type(owner).register(owner, cls)
    elif name == "registry" and objects.is_dispatcher(owner):
        for kind, function in value.items():
            if outline(owner.registry.get(kind)) != outline(function) or getattr(function, "__module__", "") == "__main__":
                owner.register(kind, function)
    else:
        setattr(owner, name, value)


def can_pickle(value: object) -> bool:
    try:
        return bool(dumps(value))
    except Exception:
        return False


def outline(value: Any, depth: int = 2) -> object:
    """Describes what has no pickle to compare: a function by its origin, and an object by its class and its public contents."""
    value = objects.unwrap(value)
    kind = type(value)
    if kind in PLAIN:
        return value
    if kind is FUNCTION:
        return os.path.basename(value.__code__.co_filename), value.__code__.co_name
    if not depth or issubclass(kind, (type, types.ModuleType, io.IOBase)):
        return kind.__name__
    if objects.is_contextual(value):  # without connections and the like, which each thread creates at their first use
        held = vars(value) if hasattr(value, "__dict__") else {"": value.get(None)}
        return outline({key: member for key, member in held.items() if member is not None and can_pickle(member)}, depth + 1)
    if issubclass(kind, (list, tuple)):
        return [outline(member, depth - 1) for member in value]
    if issubclass(kind, dict):
        return [(outline(key, 0), outline(member, depth - 1)) for key, member in value.items()]
    try:
        return kind.__name__, outline({key: v for key, v in object.__getattribute__(value, "__dict__").items() if key[0] != "_"}, depth)
    except AttributeError:
        return kind.__name__


@functools.lru_cache(maxsize=1)
def pickler() -> Any:
    """Returns cloudpickle's class, with remedies for what it rejects or alters."""
    import cloudpickle

    # Local functions travel by value, so the other side does not need this module.
    def cache(function: Any, parameters: dict[str, Any]) -> Any:
        return functools.lru_cache(**parameters)(function)

    def exception(cls: Any, base: Any, args: tuple[Any, ...]) -> Any:
        error = base.__new__(cls, *args)
        base.__init__(error, *args)
        return error

    def register(dispatcher: Any, state: Any) -> None:
        vars(dispatcher).update(state[1])
        for kind, function in state[0].items():
            dispatcher.register(kind, function)

    def create_once(create: Any, *args: Any) -> Any:
        """cloudpickle creates a class before it finds that it has it already. Its bases would see both."""
        known = create.__globals__.get("_DYNAMIC_CLASS_TRACKER_BY_ID", {}).get(args[-2])
        return create(*args) if known is None else known

    def by_name(name: str) -> Any:
        import pkgutil
        return pkgutil.resolve_name, (name,)

    def fill_enum(cls: Any, state: Any) -> None:
        fill, rest, held = state
        fill(cls, rest)
        for name, member in cls.__members__.items():
            vars(member).update(held[name])

    def whole_enum(members: Any, create: Any, args: Any, state: Any, *rest: Any) -> Any:
        """cloudpickle leaves out aliases, combined flags and the attributes of members."""
        args = *args[:3], {name: member._value_ for name, member in members.items()}, *args[4:]
        state = {name: value for name, value in state[0].items() if name not in members}, state[1]
        held = {name: objects.attributes(member) for name, member in members.items()}
        return create_once, (create, *args), (rest[-1], state, held), None, None, fill_enum

    def lazy_alias(name: str, parameters: str, cell: list[object]) -> Any:
        """Returns an alias for what a list will hold. Only the statement creates one without its value."""
        variables = {"__name__": "__main__", " cell": cell}
        exec(f"type {name}{parameters} = globals()[' cell'][0]", variables)
        return variables[name]

    def fill_alias(alias: object, state: tuple[list[object], list[object]]) -> None:
        cell, value = state
        cell += value

    def declaration(obj: Any) -> Any:
        """Reduces what objects.is_local_declaration finds."""
        kind = type(obj)
        name = f"{kind.__name__} {obj.__module__}.{obj.__name__}"
        if kind.__name__ == "NewType":
            return returns.reduce_declaration(obj, f"{name} = {obj.__supertype__!r}", kind, (obj.__name__, obj.__supertype__), vars(obj))
        if kind.__name__ != "TypeAliasType":
            return returns.reduce_declaration(obj, name, kind, (obj.__name__,))
        try:
            value, is_lazy = [obj.__value__], objects.is_recursive(obj)
        except Exception:  # it names what only type checkers import
            value, is_lazy = [], True
        definition = re.sub(" at 0x[0-9a-f]+", "", f"{name}{obj.__type_params__} = {value}")
        if not is_lazy:
            create = functools.partial(kind, type_params=obj.__type_params__)
            return returns.reduce_declaration(obj, definition, create, (obj.__name__, *value))
        cell: list[object] = []
        stars = {"TypeVarTuple": "*", "ParamSpec": "**"}
        parameters = ", ".join(stars.get(type(parameter).__name__, "") + parameter.__name__ for parameter in obj.__type_params__)
        args = obj.__name__, parameters and f"[{parameters}]", cell
        return returns.reduce_declaration(obj, definition, lazy_alias, args, (cell, value), None, None, fill_alias)

    class AnnotationPickler(cloudpickle.CloudPickler):  # type: ignore[misc]
        """Since Python 3.14 annotations are lazy. cloudpickle drops those of classes, and fails if those of a function are undefined."""

        def reducer_override(self, obj: Any) -> Any:
            kind = type(obj)
            if kind.__name__ == "ForwardRef" and kind.__module__ == "annotationlib":  # it holds all variables of its module
                return functools.partial(kind, module=obj.__forward_module__), (obj.__forward_arg__,)
            if objects.is_local_declaration(obj):
                return declaration(obj)
            if kind.__name__ in ("ParamSpecArgs", "ParamSpecKwargs") and kind.__module__ == "typing" and not hasattr(obj, "__dict__"):
                return kind, (obj.__origin__,)
            if kind is FUNCTION and objects.has_lazy_annotations(obj) and not objects.is_importable(obj):
                obj = objects.with_evaluated_annotations(obj)
            reduced = super().reducer_override(obj)
            by_value = reduced is not NotImplemented and len(reduced) > 2
            if by_value and issubclass(kind, type):
                objects.evaluate_annotations(obj, reduced[2][0])
            return reduced

    class Pickler(AnnotationPickler):
        def __init__(self, file: IO[bytes], visit: Any = None, main_classes: Container[str] | None = None) -> None:
            super().__init__(file)
            self.visit, self.main_classes = visit, main_classes

        def reducer_override(self, obj: Any) -> Any:
            reduced = self.reduce(obj)
            return reduced if self.main_classes is None else returns.reduce_result(obj, reduced, self.main_classes)

        def reduce(self, obj: Any) -> Any:
            kind = type(obj)
            if self.visit:
                self.visit(obj)
            if issubclass(kind, type):
                if issubclass(kind, enum.EnumMeta) and (reduced := super().reducer_override(obj)) is not NotImplemented:
                    return whole_enum(obj.__members__, *reduced)
                if vars(obj).get("__orig_bases__") == (NamedTuple,) and not objects.is_importable(obj):
                    # cloudpickle 2.2.0 takes that for its base.
                    create, args, *rest = super().reducer_override(obj)
                    return (create, tuple(obj.__bases__ if i == 2 else arg for i, arg in enumerate(args)), *rest)
                if obj.__module__ == "__main__" and any(base.__module__ != "builtins" for base in obj.__bases__):
                    create, args, *rest = super().reducer_override(obj)
                    return (create_once, (create, *args), *rest)
            elif kind is FUNCTION and objects.is_dispatcher(obj) and not objects.is_importable(obj):
                return functools.singledispatch, (obj.__wrapped__,), (dict(obj.registry), objects.attributes(obj)), None, None, register
            elif kind is CACHED_FUNCTION and not objects.is_importable(obj):
                return cache, (obj.__wrapped__, obj.cache_parameters()), objects.attributes(obj)
            elif kind.__module__ == "dataclasses" and (names := [k for k, v in vars(sys.modules["dataclasses"]).items() if v is obj]):
                return by_name("dataclasses:" + names[0])  # a marker such as MISSING
            elif objects.is_lazy_import(obj):
                return operator.getitem, ([obj.resolve()], 0)
            elif obj is sys.stdout or obj is sys.stderr:
                return by_name("sys:stdout" if obj is sys.stdout else "sys:stderr")
            elif issubclass(kind, (collections.defaultdict, collections.Counter)) and getattr(obj, "__dict__", None):
                if not isinstance(kind.__reduce__, FUNCTION) or kind.__reduce__.__module__ == "collections":  # it omits the attributes
                    create, args, *rest = obj.__reduce__()
                    return (create, args, vars(obj), *rest[1:])
            elif issubclass(kind, enum.Enum) and type(obj._value_) not in PLAIN and obj._name_ in kind._member_map_:
                return operator.getitem, (kind, obj._name_)  # its value may have changed
            elif kind.__module__.startswith("pathlib") and kind.__name__ in ("WindowsPath", "PosixPath"):
                if kind.__name__ == "WindowsPath" or self.main_classes is not None:  # neither exists on the other system
                    return sys.modules["pathlib"].Path, (obj.as_posix(),)
            elif kind is functools.cached_property:  # without its lock
                return kind, (obj.func,), {"attrname": obj.attrname}
            elif kind is functools.partialmethod:  # since Python 3.14, __new__ needs the function
                return kind, (obj.func,), vars(obj)
            elif kind.__name__ in ("Random", "RandomState") and objects.global_generator(obj):  # each worker has seeded its own
                return by_name(objects.global_generator(obj))
            elif issubclass(kind, BaseException) and isinstance(kind.__init__, types.FunctionType) and kind not in self.dispatch_table:
                base: Any = next(base for base in kind.__mro__ if base.__module__ == "builtins")
                if kind.__reduce__ is base.__reduce__ and kind.__reduce_ex__ is base.__reduce_ex__:
                    # pickle would call __init__ with what that has passed on to its base.
                    _, args, *state = obj.__reduce__()
                    slots = {name: getattr(obj, name) for name in getattr(kind, "__slots__", ()) if name[0] != "_" and hasattr(obj, name)}
                    return exception, (kind, base, args), {**(state[0] if state else {}), **slots}
            return super().reducer_override(obj)

    return Pickler


class Worker:
    def __init__(self, lib: str) -> None:
        with open(os.path.join(lib, "task.json")) as file:
            self.task = json.load(file)
        self.lib, self.cwd, self.version = lib, os.getcwd(), "%d.%d" % sys.version_info[:2]
        self.main_classes = set(self.task["main_classes"])
        self.taps = calls.Tap(1), calls.Tap(2)
        sys.stdout, sys.stderr = (io.TextIOWrapper(tap, "utf-8", "backslashreplace", write_through=True)
                                  for tap in self.taps)
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=lambda: self.hold(False))
        self.variables: dict[tuple[str, str], bytes] = {}  # the caller's last values
        self.assigned: set[tuple[str, str]] = set()
        self.caches: dict[Any, tuple[int, dict[str, object]]] = {}  # the caller's results that are yet to be compared
        self.classes: list[type] = []  # their bases do not keep them alive
        self.roots = [] if self.task["local"] else copies.project_roots(self.cwd, self.task["cwd"])
        self.fatal: Record | None = None
        self.call_dir = ""  # where the setup of an Executor has left this process
        self.finished: set[bytes] = set()  # the keys of the URLs whose results the caller has
        self.pid = os.getpid()
        self.pacer = pace.Pacer(self.task["interval"])
        self.item: object = None  # of the present call
        self.looked_up: dict[str, bool] = {}  # the environment variables, with whether each was missing
        self.used = 0, b""  # the number of modules and variables, and the payload of USED
        # See calls.Generators. The function of a map and the imports have lasting groups; an item or a call has its own.
        self.generators: list[list[object]] = []
        self.call_generators: list[list[object]] = []
        self.seeders: list[str] = []
        self.shared: set[bytes] = set()  # the fingerprints of the generators that several items or calls have
        self.has_other_calls = False  # they may have the lasting generators too
        self.workspace = None if self.task["in_place"] else copies.Workspace()
        try:
            self.function = self.load()
            settings.separate_generators()
            if self.workspace:
                self.workspace.end_start()
        except BaseException as error:
            self.fatal = self.failure(FATAL, error)
        if self.task["resume"]:
            calls.mark_start(*self.task.get("script", ()))

    def load(self) -> Any:
        ours, theirs = self.version, self.task["version"]
        if ours != theirs:
            raise RuntimeError(f"the node has Python {ours} ({sys.executable}), but the caller has {theirs}\n"
                               f'name another with interpreter="python{theirs}", or install it with python=True and .python-version')
        for name, value in self.task["variables"].items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value
        pickler()  # while the copy of cloudpickle comes first
        if self.task["resume"] or self.task["left_behind"]:
            calls.watch_variables(self.looked_up, self.task["left_behind"])
        sys.path[:1] = [os.path.abspath(entry) for entry in self.task["path"]]
        sys.argv[:] = self.task["argv"]
        if self.task["authkey"]:  # for the proxies of the caller's managers
            importlib.import_module("multiprocessing").current_process().authkey = bytes.fromhex(self.task["authkey"])
        if self.task["kind"] == "calls":
            if os.path.exists(setup := os.path.join(self.lib, "setup")):
                self.initialize(self.load_call(setup))
                self.call_dir = os.getcwd()
            return self.load_call
        if self.task["kind"] == "urls" and self.task["resume"]:
            with open(os.path.join(self.lib, "finished"), "rb") as file:
                self.finished = set(read_pickles(file))
        with open(os.path.join(self.lib, "function"), "rb") as file:
            state, self.has_other_calls, has_generators, self.seeders, self.shared = pickle.load(file)
            function = self.load_with(state, lambda: pickle.load(file))
        if has_generators:
            self.generators.append(find_generators(function))
        return self.initialize(function) if makes_callables(function) else function

    def initialize(self, function: Callable[[], Any]) -> Any:
        """Calls the class of a map, or the initializer of an Executor."""
        if self.workspace:
            self.workspace.note_opens()
        return function()

    def load_with(self, state: State, load: Callable[[], Any]) -> Any:
        """Settings come after the imports, as in most scripts: those may fail if warnings are errors."""
        self.assign([piece for piece in state if piece[1] not in (SETTINGS, SCRIPT, CACHED)])
        loaded = load()
        self.assign([piece for piece in state if piece[1] in (SETTINGS, SCRIPT, CACHED)])
        return loaded

    def assign(self, state: State) -> None:
        """Gives the user's modules the state that they have in the caller. What calls have stored there lasts until that changes."""
        warned: dict[object, str] = {}  # modules import objects from each other
        for path, name, action, data in state:
            if self.variables.get((path, name)) == data:
                continue
            self.variables[path, name] = data
            if name == SCRIPT:
                settings.script().pending = pickle.loads(data)
                settings.script().apply()
                continue
            if path == "__main__":  # subclasses
                self.classes += pickle.loads(data)
                continue
            try:
                if name == CACHED:
                    self.expect(path, action, data)
                    continue
                owner = objects.resolve(path)
            except Exception:  # the call will fail if it does need the module
                continue
            try:
                if action == GENERATORS:
                    self.watch_generators(read(owner, name), pickle.loads(data))
                elif not self.assign_piece(owner, path, name, action, data):
                    variable = name, data, id(objects.space(owner).get(name, owner))
                    if warned.setdefault(variable, path) == path:
                        warn_of_state(f"{path}.{name}", "it is not sent, since it may depend on the machine")
            except Exception as error:
                del self.variables[path, name]  # the next call of an Executor fails too
                raise RuntimeError(describe_state(f"{path}.{name}", error)) from None

    def assign_piece(self, owner: Any, path: str, name: str, action: int, data: bytes) -> bool:
        """Returns False if it leaves a value that the import has computed on this other machine."""
        is_compared = (path, name) not in self.assigned
        if action == LARGE:
            action, digest = pickle.loads(data)
            if is_compared and has_digest(read(owner, name), digest):
                return True
            with open(os.path.join(self.lib, digest), "rb") as file:
                data = file.read()
        if is_compared or action in (COMPARE, OUTLINE):
            if self.has(owner, name, action, data):  # it may be compared by identity
                return True
            if action in (COMPARE, OUTLINE):
                raise ValueError("it cannot be sent")
            if not self.task["local"] and name in objects.space(owner) and objects.is_computed(owner, name):
                return False
        write(owner, name, pickle.loads(data))
        self.assigned.add((path, name))
        return True

    def watch_generators(self, value: object, theirs: list[bytes]) -> None:
        """Watches the generators of an import that are in the state of the caller's."""
        if found := [generator for generator in find_generators(value) if dumps(generator) in theirs]:
            self.generators.append(found)

    def find_shared(self, value: object) -> list[list[object]]:
        """Returns the generators in a value that has just been loaded, if other items or calls have them too."""
        found = find_generators(value) if self.shared else []
        return [[generator for generator in found if calls.fingerprint(generator) in self.shared]]

    def expect(self, path: str, action: int, data: bytes) -> None:
        """Notes the caller's results of a cached function. That may have no name here, like the functions of the script."""
        module = objects.resolve(path.partition(":")[0])
        found = [cached for cached in gc.get_objects() if type(cached) is CACHED_FUNCTION and hasattr(cached, "__wrapped__")
                 and objects.cache_path(cached) == path]
        if len(found) > 1 and "<locals>" in path:  # nothing tells the functions of one factory apart
            found = []
        for cached in found:
            theirs = dict(pickle.loads(data))
            self.caches[cached] = action, theirs
            if "()" in theirs and module.__name__ != "__main__":  # before calls can alter it
                cached()
        self.compare_caches()

    def compare_caches(self) -> None:
        """Compares only what this process has computed too, since any other call might take long or do harm."""
        for cached, (action, theirs) in self.caches.items():
            for call, ours in objects.cached_results(cached).items() if theirs else ():
                if call in theirs and not self.equal(outline(ours, 1) if action == OUTLINE else ours, theirs.pop(call)):
                    warn_of_state(objects.path_of(cached) + call, "it cannot be sent")
                    theirs.clear()

    def has(self, owner: Any, name: str, action: int, data: bytes) -> bool:
        theirs = pickle.loads(data)  # first, since that creates the script's classes, which may register themselves
        if name == "__subclasses__":
            self.classes += theirs
        try:
            ours = outline(read(owner, name)) if action == OUTLINE else read(owner, name)
            return dumps(ours) == data or self.equal(ours, theirs)
        except Exception:
            return False

    def equal(self, *values: object) -> bool:
        """It disregards the order of sets and the place of the project."""
        try:
            return len({portable(pickle.loads(dumps(value)), self.roots) for value in values}) == 1
        except Exception:
            return False

    def load_call(self, path: str) -> Callable[[], Any]:
        """Loads a call of an Executor."""
        with open(path, "rb") as file:
            function, keep, main_classes, variables, self.seeders, self.shared = pickle.load(file)
            self.main_classes = set(main_classes)
            if self.call_dir:
                os.chdir(self.call_dir)
            (args, kwargs), loaded = self.load_with(
                variables, lambda: (pickle.load(file), load_and_keep(function) if keep else pickle.loads(function)))
        self.has_other_calls = bool(self.shared)
        self.call_generators = self.find_shared((args, kwargs))
        # An earlier call may have advanced the generators of a kept function, which then have other fingerprints.
        self.call_generators += [find_generators(loaded)] if keep and self.shared else self.find_shared(loaded)
        return lambda: loaded(*args, **kwargs)

    def dump_result(self, value: object) -> bytes:
        if self.task["local"] or self.cwd == self.task["cwd"]:
            return dumps(value, None, self.main_classes)
        from pathlib import PurePath
        paths: list[bytes] = []  # a pickle may hold them in parts
        data = dumps(value, lambda part: paths.append(os.fsencode(part)) if isinstance(part, PurePath) else None, self.main_classes)
        if any(os.fsencode(self.cwd + os.sep) in text for text in (data, *paths)):
            print(f"warning: results hold absolute paths of a node's workspace, which is temporary\n{PATH_HINT}", file=sys.stderr)
        return data

    def failure(self, status: int, error: BaseException) -> Record:
        import traceback
        frames = error.__traceback__
        while frames and frames.tb_frame.f_globals is globals():
            frames = frames.tb_next
        text = "".join(traceback.format_exception(type(error), error, frames))
        error.__traceback__ = error.__cause__ = error.__context__ = None  # the text has them, and tblib would pickle them to any depth
        try:
            pickled = dumps(error, None, self.main_classes) if self.version == self.task["version"] else b""
        except Exception:
            pickled = b""  # the caller makes do with the text
        return Record(status, pickle.dumps((text, pickled), 4))

    def hold(self, on: bool) -> None:
        for tap in self.taps:
            tap.held = [] if on else None

    def attempt(self, item: str | bytes) -> Record:
        try:
            if isinstance(item, str):  # it may be relative
                os.chdir(self.cwd)
            value = self.item = item if isinstance(item, str) else pickle.loads(item)
            function, args = self.function, value if self.task["spread"] else (value,)
            if self.task["kind"] == "calls":
                function, args = function(value), ()
            else:
                self.call_generators = self.find_shared(value)
            generators = calls.Generators(self.generators + self.call_generators if self.has_other_calls else [], self.seeders)
            self.pacer.wait()  # after loading, which may import modules
            value = function(*args)
            generators.check()
            if self.workspace:
                self.workspace.check_start_files()
        except BaseException as error:
            if os.getpid() != self.pid:  # a child of os.fork must not go on with the batch
                if isinstance(error, SystemExit) and (error.code is None or isinstance(error.code, int)):
                    os._exit(error.code or 0)
                sys.excepthook(type(error), error, error.__traceback__)
                os._exit(1)
            return self.failure(RAISED, error)
        if os.getpid() != self.pid:
            os._exit(0)
        try:
            return Record(RETURNED, self.dump_result(value))
        except Exception as error:
            return self.failure(RAISED, pickle.PicklingError(f"cannot pickle the result, a {type(value).__name__}: {error}"))

    def run(self, item: str | bytes, request: dict[str, Any], retries: int) -> Record:
        key, self.item = b"", None
        if self.task["kind"] == "urls" and self.task["resume"]:
            key = calls.content_key(str(item), request["inputs"])
            if key in self.finished:
                return Record(SKIPPED, b"", key=key)
        record = self.fatal or self.attempt_until_success(item, retries)._replace(key=key)
        if self.task["resume"]:
            calls.mark_end(self.item)
        return record

    def attempt_until_success(self, item: str | bytes, retries: int) -> Record:
        for failures in range(retries + 1):
            if failures:
                pace.back_off(failures)
            record = self.attempt(item)._replace(stdout=self.taps[0].take(), stderr=self.taps[1].take())
            if record.status == RETURNED:
                break
        return record

    def describe_use(self) -> bytes:
        """Returns the payload of USED. It is the same object as long as that stays."""
        count = len(sys.modules) + len(self.looked_up)
        if self.used[0] != count:
            packages = [name for name in map(str, list(sys.modules)) if "." not in name] if self.task["resume"] else []
            self.used = count, pickle.dumps((packages, self.looked_up.copy()))
        return self.used[1]

    def handle(self, request: dict[str, Any]) -> int:
        """Runs a partition, and returns its exit code."""
        os.environ.update(request.get("env") or {})
        run, partition, attempt = (os.environ["SHEAF_" + name] for name in ("JOB_ID", "PARTITION_INDEX", "ATTEMPT"))
        if not self.task["has_channels"]:
            return self.run_batch(request["items"], result_name(run, partition, attempt), request)
        if attempt == "1":  # otherwise a call may be lost, which the caller sends again when the partition has ended
            listener.listen(os.path.dirname(self.lib), request["items"][0], lambda file, name: self.run_batch([file], name, request))
        return 0

    def run_batch(self, items: list[Any], name: str, request: dict[str, Any]) -> int:
        """Writes the records of a batch to the result of that name, and returns an exit code."""
        os.chdir(self.cwd)
        if self.task["kind"] == "values":
            with open(items[0], "rb") as batch:
                items = list(read_pickles(batch))
        # The timeout must not include the delays between attempts, so the agent then makes them.
        agent_retries = self.task["has_timeout"] and len(items) == 1
        retries = 0 if agent_retries else self.task["retries"]
        if not self.task["local"]:
            os.makedirs(self.task["results"], exist_ok=True)
        with open(os.path.join(self.task["results"], name), "wb") as results:
            self.hold(len(items) > 1)  # the log of a single item survives a crash
            reported = b""
            for record in (self.run(item, request, retries) for item in items):
                use = self.describe_use()
                if use is not reported:
                    Record(USED, use).write(results)
                    reported = use
                record.write(results)
            self.hold(False)
        self.compare_caches()
        if ("__main__", SCRIPT) in self.variables:
            settings.script().apply()
        if self.workspace:
            self.workspace.close_garbage()
        has_attempts_left = int(os.environ["SHEAF_ATTEMPT"]) <= self.task["retries"]
        return 1 if agent_retries and record.status == RAISED and has_attempts_left else 0


def find_generators(value: object) -> list[object]:
    """Returns the random generators within a value, other than those of the whole process."""
    parts: list[object] = []
    with contextlib.suppress(Exception):  # a part cannot be pickled
        pickler()(types.SimpleNamespace(write=id), parts.append).dump(value)
    return [part for part in parts if calls.is_generator(part) and not objects.global_generator(part)]


def has_digest(value: object, digest: str) -> bool:
    """Reports whether the pickle of a value has a digest, without holding that pickle."""
    sha = hashlib.sha256()
    with contextlib.suppress(Exception):
        pickler()(types.SimpleNamespace(write=sha.update)).dump(value)
    return sha.hexdigest() == digest


def describe_state(path: str, reason: object) -> str:
    label = path.removeprefix("__main__:").replace(":", ".", 1).replace(".register.__self__.dispatcher", "")
    return f"{label} does not have the caller's value, but that of a new import: {reason}\n{STATE_HINT}"


def warn_of_state(path: str, reason: object) -> None:
    sys.stderr.write(f"warning: {describe_state(path, reason)}\n")


def portable(value: object, roots: list[tuple[str, str]]) -> bytes:
    """Returns bytes that depend on neither the place of the project, the order of sets, nor which strings are shared."""
    import pathlib

    if type(value) is int or (type(value) is str and not value.startswith("/")):  # a shortcut for most members of sets
        return ascii(value).encode()

    class Portable(pickler()):  # type: ignore[misc]
        def persistent_id(self, obj: object) -> object:
            if isinstance(obj, (set, frozenset)):
                return type(obj).__name__, sorted(portable(member, roots) for member in obj)
            if not isinstance(obj, (str, pathlib.PurePath)) or type(obj).__module__ not in ("builtins", "pathlib", "pathlib._local"):
                return None
            text = str(obj)
            if text.startswith("/") and text.endswith(".py"):  # functions hold the path of their module
                text = os.path.basename(text)
            text = next((f"\0{up}{text[len(root):]}" for root, up in roots if (text + "/").startswith(root + "/")), text)
            return sys.intern(type(obj).__name__ + text)

    file = io.BytesIO()
    Portable(file).dump(value)
    return file.getvalue()


def makes_callables(function: object) -> bool:
    """Reports whether it is a class whose instances are callable, perhaps with arguments."""
    if isinstance(function, functools.partial):
        return makes_callables(function.func)
    return isinstance(function, type) and any("__call__" in vars(base) for base in function.__mro__)


@functools.lru_cache(maxsize=16)
def load_and_keep(function: bytes) -> Any:
    """Loads a function whose globals last from call to call, like those of a module."""
    return pickle.loads(function)


def main() -> None:
    faulthandler.enable(2)
    # With this name, the children of spawn and forkserver do not run this file again. They could not import the modules beside it.
    script = sys.modules["__main__"]
    script.__spec__ = importlib.machinery.ModuleSpec("__main__", script.__loader__)  # type: ignore[arg-type]
    with open(os.environ["SHEAF_WORKER_IN"]) as requests, open(os.environ["SHEAF_WORKER_OUT"], "w", buffering=1) as replies:
        worker = Worker(os.path.dirname(os.path.abspath(__file__)))
        replies.write('{"ready":1}\n')
        for line in requests:
            request = json.loads(line)
            replies.write(json.dumps({"id": request["id"], "exit_code": worker.handle(request)}) + "\n")


if __name__ == "__main__":
    main()
