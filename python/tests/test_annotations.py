"""Since Python 3.14, annotations are evaluated only when they are read."""

import sys

from conftest import run_script

# Earlier versions have no lazy annotations, but postponed ones.
PRELUDE = "" if sys.version_info >= (3, 14) else "        from __future__ import annotations"


def test_names_that_only_type_checkers_know():
    assert run_script(PRELUDE + """
        import dataclasses, functools, sheaf, threading, typing
        if typing.TYPE_CHECKING:
            from decimal import Decimal
        unpicklable = threading.Lock()
        @dataclasses.dataclass
        class Price:
            amount: Decimal
        class Pair(typing.NamedTuple):
            prices: list[Decimal]
        @functools.cache
        def work(x: Decimal, *, step: int = 1) -> Pair:
            return Pair([Price(x + step)])
        print(*sheaf.map(work, [1], resume="v1"))
        """) == "Pair(prices=[Price(amount=2)])\n"


def test_workers_can_read_annotations():
    assert run_script(PRELUDE + """
        import sheaf
        class Row:
            size: int
            price: Unknown
        def work(x: float, y: Unknown = 0):
            hints = Row.__annotations__["size"], work.__annotations__["x"]
            return [getattr(hint, "__name__", hint) for hint in hints]
        print(*sheaf.map(work, [1]))
        """) == "['int', 'float']\n"


def test_reading_annotations_is_no_change_of_code():
    script = """
        import os, sheaf
        class Row:
            size: int
        if os.path.exists("ran"):
            Row.__annotations__
        open("ran", "w").close()
        Row.default = 1
        print(*sheaf.map(lambda x: (Row.default, os.urandom(8)), [1], resume="v1"))
        """
    assert run_script(script) == run_script(script)


def test_declared_types_travel():
    """Pickle named them, and a worker's __main__ is not the script. The function, its item and its result must have the same one."""
    declarations = {
        'Number = typing.NewType("Number", int)': "Number.__supertype__ is int",
        'P = typing.ParamSpec("P"); Number = P.args': "Number.__origin__.__name__ == 'P'",
        'Number = typing.TypeVarTuple("Number")': "Number.__name__ == 'Number'",
    }
    if sys.version_info >= (3, 12):
        declarations |= {
            "type Number = int | float": "Number.__value__ == int | float",
            "type Number[T, **P] = typing.Callable[P, T]": "Number.__value__.__args__[1] is Number.__type_params__[0]",
            "type Number = int | list[Number]": "Number.__value__ == int | list[Number]",
            "type Number[T, *Ts] = T | list[Number[T, *Ts]]": "len(Number.__type_params__) == 2",
            "type Number = os.known_to_type_checkers": "Number.__name__ == 'Number'",
            "type Number = KnownToTypeCheckers": "Number.__name__ == 'Number'",
        }
    for declaration, check in declarations.items():
        script = f"""
            import os, sheaf, typing
            {declaration}
            def work(x: Number):
                return {check} and x == Number, Number, os.urandom(8)
            (is_same, returned, token), = sheaf.map(work, [Number], resume="v1")
            print((is_same and returned == Number, token))
            """
        first = run_script(script)
        assert first.startswith("(True, "), declaration
        assert run_script(script) == first, declaration
