"""Where objects are found, and what they hold. A worker has a copy of this module, which therefore needs only the standard library."""

from __future__ import annotations

import abc
import contextlib
import functools
import gc
import itertools
import sys
import types
from typing import Any, get_args, get_origin

PLAIN = frozenset([type(None), bool, int, float, str, bytes])
VIRTUAL = "_abc_impl"  # the name of the classes that are registered with an abstract one
_OF_FUNCTOOLS = "cache_parameters", "register", "dispatch", "registry", "_clear_cache"
_DECLARATIONS = "NewType", "ParamSpec", "TypeAliasType", "TypeVarTuple"
_MAX_CACHED = 1000  # the entries of a cache that are compared


def resolve(name: str) -> Any:
    import pkgutil
    return pkgutil.resolve_name(name)


def path_of(value: object) -> str:
    """Returns the name of a function or a class for resolve."""
    return f"{getattr(value, '__module__', '')}:{getattr(value, '__qualname__', '')}"


def is_importable(value: Any) -> bool:
    found = sys.modules.get(getattr(value, "__module__", ""))
    for name in getattr(value, "__qualname__", "").split("."):
        found = getattr(found, name, None)
    return found is value and value.__module__ != "__main__"


def is_lazy_import(value: object) -> bool:
    return type(value).__name__ == "lazy_import" and type(value).__module__ == "builtins"  # since Python 3.15


def lazy_target(value: object) -> str:
    """Returns the full name of what a lazy import gets. Only its text has that."""
    return repr(value).split("'")[1]


def resolved(value: Any) -> Any:
    """Returns what code gets from a variable with this value. A lazy import stays if it would run a module, which then has no state yet."""
    if is_lazy_import(value):
        module, _, name = lazy_target(value).rpartition(".")
        member = getattr(sys.modules.get(module), "__dict__", {}).get(name, value)
        if lazy_target(value) in sys.modules or member is not value and not is_lazy_import(resolved(member)):
            return value.resolve()
    return value


def is_local_declaration(value: Any) -> bool:
    """Reports whether it declares a type, and pickle would name it although workers cannot import it."""
    kind = type(value)
    if kind.__module__ not in ("typing", "typing_extensions") or kind.__name__ not in _DECLARATIONS:
        return False
    return value.__module__ == "__main__" or getattr(sys.modules.get(value.__module__), value.__name__, None) is not value


def is_recursive(alias: Any) -> bool:
    """Reports whether the value of a `type` statement leads back to it."""
    seen, todo = {}, [alias.__value__]
    while todo and (part := todo.pop()) is not alias:
        if id(part) not in seen:
            seen[id(part)] = part
            todo += [part.__value__] if type(part) is type(alias) else part if type(part) is list else [get_origin(part), *get_args(part)]
    return part is alias


def has_lazy_annotations(owner: object) -> bool:
    return sys.version_info >= (3, 14) and getattr(owner, "__annotate__", None) is not None


def _annotations(owner: object) -> Any:
    """Names that are undefined, such as those imported under TYPE_CHECKING, become forward references."""
    import annotationlib
    return annotationlib.get_annotations(owner, format=annotationlib.Format.FORWARDREF)


def with_evaluated_annotations(function: Any) -> Any:
    """Returns a copy of a function, whose lazy annotations are replaced by their values."""
    copy = types.FunctionType(function.__code__, function.__globals__, function.__name__, function.__defaults__, function.__closure__)
    for name in "__qualname__", "__module__", "__doc__", "__kwdefaults__", "__dict__":
        setattr(copy, name, getattr(function, name))
    copy.__annotations__ = _annotations(function)
    return copy


def evaluate_annotations(cls: type, members: dict[str, Any]) -> None:
    """Replaces lazy annotations by their values in a copy of the members of a class."""
    if has_lazy_annotations(cls):
        members.pop("__annotate_func__", None)
        members.pop("__annotations_cache__", None)
        members["__annotations__"] = _annotations(cls)


def global_generator(value: object) -> str:
    """Returns the name of the generator behind functions such as random.random, if it is one."""
    for module, name in ("random", "_inst"), ("numpy.random.mtrand", "_rand"):
        if value is getattr(sys.modules.get(module), name, sys):
            return f"{module}:{name}"
    return ""


def is_dispatcher(value: object) -> bool:
    """Reports whether functools.singledispatch has made it."""
    return isinstance(value, types.FunctionType) and value.__globals__ is vars(functools) and "registry" in vars(value)


def unwrap(member: Any) -> Any:
    """Returns the function of a method or a property, and anything else as it is."""
    for kind, name in (staticmethod, "__func__"), (classmethod, "__func__"), (property, "fget"), (functools.cached_property, "func"):
        if issubclass(type(member), kind):
            return getattr(member, name)
    return member


def cache_path(cached: Any) -> str:
    """Returns the name of a cached function or, if workers cannot import it, that of its code with the line."""
    code = getattr(cached.__wrapped__, "__code__", None)
    return path_of(cached) if is_importable(cached) or not code else f"{path_of(cached.__wrapped__)}@{code.co_firstlineno}"


def cached_results(cached: Any) -> dict[str, object]:
    """Returns the results that can be altered, and that of a call without arguments, by the text of the arguments. It calls nothing."""
    parts = gc.get_referents(cached)  # with a maxsize, the key and the result of each entry come before the table
    table = next(part for part in reversed(parts) if type(part) is dict and part is not vars(cached))
    entries = list(itertools.islice(table.items(), _MAX_CACHED))
    if entries and cached.cache_parameters()["maxsize"]:
        link = type(entries[0][1])
        entries = [entry[:2] for entry in zip(parts, parts[1:], parts[2:3 * _MAX_CACHED + 2]) if entry[2] is link]
    calls = ((key if type(key) is tuple else [key], result) for key, result in entries if type(result) not in PLAIN or key == ())
    try:
        texts = {f"({', '.join(repr(part) for part in key if type(part) is not object)})": result for key, result in calls}
    except Exception:  # of a __repr__
        return {}
    return {text: result for text, result in texts.items() if " at 0x" not in text}


def virtual_subclasses(cls: type) -> list[type]:
    references = getattr(abc, "_get_dump")(cls)[0] if VIRTUAL in vars(cls) else ()
    return sorted((found for reference in references if (found := reference()) is not None), key=path_of)


def space(value: Any) -> Any:
    """Is like vars, but includes slots."""
    slots = {}
    for base in type(value).__mro__:
        for name, member in vars(base).items() if "__slots__" in vars(base) else ():
            if isinstance(member, types.MemberDescriptorType):
                with contextlib.suppress(AttributeError):  # it is empty
                    slots[name] = member.__get__(value)
    own = getattr(value, "__dict__", {})
    return {**own, **slots} if slots else own


def attributes(value: object) -> dict[str, object]:
    """Returns the user's attributes of a member of an Enum, a singleton or a wrapper of functools, which its pickle lacks."""
    given = _OF_FUNCTOOLS if hasattr(value, "__wrapped__") else ()

    def is_users(key: str, held: object) -> bool:
        if key == "_value_":  # of a member of an Enum; only a plain one cannot have changed
            return type(held) not in PLAIN
        is_special = key.startswith("_") and key.endswith("_")
        return key not in given and not is_special

    return {key: held for key, held in space(value).items() if is_users(key, held)}


def is_contextual(value: object) -> bool:
    """Reports whether it is a ContextVar or a threading.local."""
    return any(base.__module__ in ("_contextvars", "_thread") and base.__name__ in ("ContextVar", "_local") for base in type(value).__mro__)


def is_computed(owner: Any, name: str) -> bool:
    """Reports whether the source of a module or class gives a variable anything but one literal or one definition."""
    import ast
    import inspect
    import textwrap
    if name == VIRTUAL or name == "registry" and is_dispatcher(owner):
        return False

    def binds_name(statement: Any) -> bool:
        if hasattr(statement, "name"):  # a function or a class
            return bool(statement.name == name)
        return any(isinstance(node, ast.Name) and node.id == name and isinstance(node.ctx, ast.Store) for node in ast.walk(statement))

    try:
        body: Any = ast.parse(textwrap.dedent(inspect.getsource(owner))).body
        statements = body[0].body if isinstance(owner, type) else body
        use, = filter(binds_name, statements)  # several raise a ValueError
        if not hasattr(use, "name"):
            ast.literal_eval(use.value)
    except (OSError, SyntaxError, TypeError, ValueError, AttributeError):
        return True
    return False
