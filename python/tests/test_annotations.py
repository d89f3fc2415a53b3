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
