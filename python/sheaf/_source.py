"""What the user's code says, without running it."""

import dis
import functools
import importlib.machinery
import os
import re
import types
from typing import Any, NamedTuple

_REFLECTION = {"getattr", "globals", "vars", "__dict__"}  # with these, code can use a variable without naming it
# The instructions after getattr in getattr(a.b, "name") and getattr(a.b, "name", default).
_LITERAL_GETATTR = re.compile(r"(PUSH_NULL )?LOAD_\w+ (LOAD_ATTR )*LOAD_CONST (LOAD_(CONST|SMALL_INT|FAST\w*|GLOBAL) )?(PRE)?CALL")
_EVALUATORS = {"eval", "exec", "globals", "evaluate"}  # with these, any word of a string may be a variable


class Uses(NamedTuple):
    names: set[str]
    reflects: bool
    imports: list[tuple[str, tuple[str, ...]]]  # the module, with its leading dots, and what is imported from it
    assigned: set[str]  # global variables


class Source(NamedTuple):
    """The file of a module, as it is now."""
    names: set[str]  # that its top level mentions
    variables: set[str]  # that it assigns


def nested_code(code: types.CodeType) -> list[types.CodeType]:
    return [code, *(nested for inner in code.co_consts if isinstance(inner, types.CodeType) for nested in nested_code(inner))]


def strings(constants: Any) -> set[str]:
    if isinstance(constants, (tuple, frozenset)):
        return set().union(*map(strings, constants))
    return {constants} if isinstance(constants, str) else set()


@functools.lru_cache(maxsize=4096)
def spelled(code: types.CodeType) -> list[str]:
    """Returns the variables that strings may name, as in eval("a"), query("x > @a") and the formula "y ~ a(x)".

    Other words do not count: print("start") would send the time of the start, which prevents resuming.
    """
    codes = nested_code(code)
    evaluates = any(_EVALUATORS.intersection(inner.co_names) for inner in codes)
    names: set[str] = set()
    for text in (text for inner in codes for text in strings(inner.co_consts)):
        any_word_counts = evaluates or " ~ " in text
        names.update(re.findall(r"\w+" if any_word_counts else r"(?<!\w)@(\w+)", text))
    return sorted(name for name in names if not name.startswith("__"))


@functools.lru_cache(maxsize=4096)
def uses(code: types.CodeType) -> Uses:
    ops = [op for op in dis.get_instructions(code) if op.opname != "EXTENDED_ARG"]
    names = {*code.co_names, *spelled(code)}
    reflects = any(op.argval != "getattr" or not _LITERAL_GETATTR.match(" ".join(later.opname for later in ops[i + 1:i + 9]))
                   for i, op in enumerate(ops) if op.opcode in dis.hasname and op.argval in _REFLECTION)
    if names & {"getattr", "hasattr", *_REFLECTION}:
        names.update(value for value in code.co_consts if isinstance(value, str))
    # The two instructions before an import load its number of leading dots, and its names.
    imports = [("." * ops[i - 2].argval + op.argval, ops[i - 1].argval or ()) for i, op in enumerate(ops) if op.opname == "IMPORT_NAME"]
    assigned = {op.argval for op in ops if op.opname == "STORE_GLOBAL"}
    return Uses(names, reflects, imports, assigned)


@functools.lru_cache(maxsize=4096)
def used_whole(code: types.CodeType) -> set[str]:
    """Returns the variables and attributes that the code uses as values, and not only to get one of their attributes."""
    ops = [op for op in dis.get_instructions(code) if op.opname not in ("EXTENDED_ARG", "PUSH_NULL")]
    names: set[str] = set()
    for before, op, after in zip(ops[-1:] + ops, ops, ops[1:]):
        loaded = (op.argval,) if op.opname == "LOAD_ATTR" else _loaded(op)
        selects = after.opname in ("LOAD_ATTR", "LOAD_METHOD", "STORE_ATTR") or before.argval in ("getattr", "hasattr")
        names.update(loaded[:-1] if selects else loaded)
    return names


def source(module: object) -> Source | None:
    loader = getattr(module, "__loader__", None)
    if type(loader) is not importlib.machinery.SourceFileLoader:  # others may rewrite the code
        return None
    try:
        info = os.stat(loader.path)
        return _compile(loader.path, info.st_size, info.st_mtime_ns)
    except (OSError, SyntaxError, ValueError):  # the workers report that
        return None


@functools.lru_cache(maxsize=1024)
def _compile(path: str, *version: int) -> Source:
    with open(path, "rb") as file:
        code = compile(file.read(), path, "exec", dont_inherit=True)
    return Source(set(code.co_names),
                  {op.argval for op in dis.get_instructions(code) if op.opname in ("STORE_NAME", "STORE_GLOBAL")})


def _loaded(op: dis.Instruction) -> tuple[str, ...]:
    """Since Python 3.13, an instruction may load two variables, or store one and load another."""
    count = len(re.findall("LOAD_(GLOBAL|DEREF|FAST)", op.opname))
    if not count:
        return ()
    return op.argval[-count:] if isinstance(op.argval, tuple) else (op.argval,)
