"""What the user's code says, without running it."""

import dis
import functools
import importlib.machinery
import os
import re
import types
from typing import NamedTuple

_REFLECTION = {"getattr", "globals", "vars", "__dict__"}  # with these, code can use a variable without naming it
# The instructions after getattr in getattr(a.b, "name") and getattr(a.b, "name", default).
_LITERAL_GETATTR = re.compile(r"(PUSH_NULL )?LOAD_\w+ (LOAD_ATTR )*LOAD_CONST (LOAD_(CONST|SMALL_INT|FAST\w*|GLOBAL) )?(PRE)?CALL")


class Uses(NamedTuple):
    names: set[str]
    reflects: bool
    imports: list[tuple[str, tuple[str, ...]]]  # the module, with its leading dots, and what is imported from it
    seeded: set[str]  # the variables whose method `seed` it calls
    assigned: set[str]  # global variables


class Source(NamedTuple):
    """The file of a module, as it is now."""
    shapes: set[object]
    names: set[str]  # that its top level mentions
    variables: set[str]  # that it assigns


def nested_code(code: types.CodeType) -> list[types.CodeType]:
    return [code, *(nested for inner in code.co_consts if isinstance(inner, types.CodeType) for nested in nested_code(inner))]


@functools.lru_cache(maxsize=4096)
def uses(code: types.CodeType) -> Uses:
    ops = [op for op in dis.get_instructions(code) if op.opname != "EXTENDED_ARG"]
    names = set(code.co_names)
    reflects = any(op.argval != "getattr" or not _LITERAL_GETATTR.match(" ".join(later.opname for later in ops[i + 1:i + 9]))
                   for i, op in enumerate(ops) if op.opcode in dis.hasname and op.argval in _REFLECTION)
    if names & {"getattr", "hasattr", *_REFLECTION}:
        names.update(value for value in code.co_consts if isinstance(value, str))
    return Uses(names, reflects, [("." * ops[i - 2].argval + op.argval, ops[i - 1].argval or ())
                                  for i, op in enumerate(ops) if op.opname == "IMPORT_NAME"],
                {op.argval for op, after in zip(ops, ops[1:]) if op.opname in ("LOAD_GLOBAL", "LOAD_DEREF") and after.argval == "seed"
                 and after.opname in ("LOAD_ATTR", "LOAD_METHOD")},
                {op.argval for op in ops if op.opname == "STORE_GLOBAL"})


@functools.lru_cache(maxsize=4096)
def shape(code: types.CodeType) -> object:
    """Returns what does not depend on the place of the code in its file."""
    return code.co_name, code.co_code, code.co_names, tuple(
        shape(value) if isinstance(value, types.CodeType) else value if value == value else "nan" for value in code.co_consts)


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
    return Source(set(map(shape, nested_code(code))), set(code.co_names),
                  {op.argval for op in dis.get_instructions(code) if op.opname in ("STORE_NAME", "STORE_GLOBAL")})


def filled(function: object) -> list[str]:
    """Returns the arrays, tables and lists that a function without results names only once, to assign to elements."""
    if not isinstance(function, types.FunctionType):
        return filled(function.func) if isinstance(function, functools.partial) else []
    code, ops = function.__code__, [op for op in dis.get_instructions(function) if op.opname != "EXTENDED_ARG"]
    returned = [before if op.opname == "RETURN_VALUE" else op for before, op in zip(ops, ops[1:])
                if op.opname in ("RETURN_VALUE", "RETURN_CONST")]
    if any(op.opcode not in dis.hasconst or code.co_consts[op.arg or 0] is not None for op in returned):
        return []
    scope, empty = dict(function.__globals__), types.CellType()
    for name, cell in zip(code.co_freevars, function.__closure__ or ()):
        scope[name] = None if cell == empty else cell.cell_contents
    loads = "LOAD_GLOBAL", "LOAD_DEREF"
    names = [op.argval for inner in nested_code(code) for op in dis.get_instructions(inner) if op.opname in loads]
    return [op.argval for i, op in enumerate(ops)
            if op.opname in loads and names.count(op.argval) == 1 and op.argval not in code.co_cellvars
            and type(scope.get(op.argval)).__name__ in ("ndarray", "DataFrame", "Series", "list") and _assigns_element(ops[i:])]


def _assigns_element(ops: list[dis.Instruction]) -> bool:
    """Reports whether what the first instruction loads is the x of `x[i] = y`, `x.loc[i] = y` or `x[i] += y`."""
    depth = 1  # of the stack, from x on
    for before, op in zip(ops, ops[1:]):
        if operands := {"STORE_SUBSCR": 2, "STORE_SLICE": 3}.get(op.opname):
            return depth == operands + before.opname.startswith(("SWAP", "ROT_"))
        depth += dis.stack_effect(op.opcode, op.arg, jump=False)
        if depth < 1:
            break
    return False
