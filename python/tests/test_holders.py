"""Whatever holds a value, in the script or in a module: workers see a change or a message names it, and resume sees it."""

import ast
import re

import pytest

from conftest import start_script, write

IMPORTS = "import collections, dataclasses, enum, functools, types, typing\n"
# The definition of H, the change, and an expression that it turns from 1 into 2. Each row gets its own names for H and G.
HOLDERS = [
    ("class H: k = 1", "H.k = 2", "H.k"),
    ("class H:\n class Inner: k = 1", "H.Inner.k = 2", "H.Inner.k"),
    ("class G(type): k = 1\nclass H(metaclass=G): pass", "type(H).k = 2", "H.k"),
    ("class H(enum.Enum):\n A = 'a', 1\n def __init__(s, _, k): s.k = k", "H.A.k = 2", "H.A.k"),
    ("class H(int, enum.Enum):\n A = 5, 1\n def __new__(c, v, k):\n  s = int.__new__(c, v)\n  s._value_, s._k = v, k\n  return s\n"
     " k = property(lambda s: s._k)", "H.A._k = 2", "H(5).k"),
    ("H = enum.Enum('H', 'A')", "H.A.k = 2", "getattr(H.A, 'k', 1)"),
    ("class G(enum.Flag): A = 1\nH = G.A\nH.k = 1", "H.k = 2", "H.k"),
    ("class H(enum.Enum): A = {'k': 1}", "H.A.value['k'] = 2", "H.A.value['k']"),
    ("@dataclasses.dataclass\nclass H: k: int = 1", "H.__init__.__defaults__ = 2,", "H().k"),
    ("G = [1]\n@dataclasses.dataclass\nclass H: k: list = dataclasses.field(default_factory=lambda: G[:])", "@G[0] = 2", "H().k[0]"),
    ("H = collections.namedtuple('H', 'k', defaults=[1])", "H.__new__.__defaults__ = 2,", "H().k"),
    ("class H(typing.NamedTuple): k: int = 1", "H.__new__.__defaults__ = 2,", "H().k"),
    ("def H(): return H.k\nH.k = 1", "H.k = 2", "H()"),
    ("@functools.cache\ndef H(): pass\nH.k = 1", "H.k = 2", "H.k"),
    ("@functools.singledispatch\ndef H(x): pass\nH.k = 1", "H.k = 2", "H.k"),
    ("def H(k=1): return k", "H.__defaults__ = 2,", "H()"),
    ("def H(*, k=[1]): return k[0]", "H.__kwdefaults__['k'][0] = 2", "H()"),
    ("H = (lambda k: lambda: k)(1)", "H.__closure__[0].cell_contents = 2", "H()"),
    ("H = functools.partial(dict, k=1)", "H.keywords['k'] = 2", "H()['k']"),
    ("class H: k = functools.partialmethod(lambda s, k: k, k=1)", "vars(H)['k'].keywords['k'] = 2", "H().k()"),
    ("class H:\n @property\n def k(s, k=1): return k", "H.k.fget.__defaults__ = 2,", "H().k"),
    ("G = 1\nclass H:\n k = property()\n @k.setter\n def k(s, v): s.v = G\n def __init__(s): s.k = 0", "@G = 2", "H().v"),
    ("class H:\n @staticmethod\n def k(k=1): return k", "H.k.__defaults__ = 2,", "H.k()"),
    ("class H:\n @classmethod\n def k(c): return 1", "H.k = classmethod(lambda c: 2)", "H.k()"),
    ("class G:\n def __get__(s, *_): return s.v\nclass H: k = G()\nvars(H)['k'].v = 1", "vars(H)['k'].v = 2", "H.k"),
    ("class G: __slots__ = 'k',\nH = G()\nH.k = 1", "H.k = 2", "H.k"),
    ("@functools.singledispatch\ndef H(x): return 1", "H.register(int, lambda x: 2)", "H(0)"),
    *((f"class G({base}): k = 1\nH = G()", "H.k = 2", "H.k")
      for base in ("dict", "list", "set", "tuple", "Exception", "collections.defaultdict", "collections.Counter", "collections.deque")),
    ("H = types.ModuleType('made')\nH.k = 1", "H.k = 2", "H.k"),
]
# Those of a script cannot be loaded in a worker, which is an error.
OF_MODULES = [
    ("class G:\n __slots__ = 'k',\n def __reduce__(s): return 'H'\nH = G()\nH.k = 1", "H.k = 2", "H.k"),
    ("import abc\nclass H(abc.ABC): pass", "H.register(int)", "1 + isinstance(0, H)"),
    ("class G:\n def __reduce__(s): return 'H'\nH = G()\nH.k = 1", "H.k = 2", "H.k"),
    ("class H:\n @classmethod\n def get(c): return c._one\n def __reduce__(s): return H.get, ()\nH._one = H()\nH._one.k = 1",
     "H.get().k = 2", "H.get().k"),
    ("import sys\nH, G = [sys.modules[__name__]], 1", "@G = 2", "H[0].G"),
]
# resume does not compare these, since any trial call fills a cache.
CACHES = [(f"@functools.{cache}\ndef H(*args, **kwargs): return [1]", f"H('other'); H({args})[0] = 2", f"H({args})[0]")
          for cache in ("cache", "lru_cache", "lru_cache(typed=True)") for args in ("", "'a'", "1.5, k=(2, 3)")]

SCRIPT = """
import os, re, sheaf
from sheaf._resume import Survey, code_parts
def digest(function):
    survey = Survey()
    survey.dump_function(function), survey.state()
    return code_parts(function, survey, (), {})
def run(): return list(sheaf.map(lambda i: (calls[i](), os.urandom(4)), range(len(calls)), resume="v1", jobs=1, quiet=True))
first, unseen = run(), []
assert first == run() and {value for value, _ in first} == {1}, first
print("CHANGES", file=__import__("sys").stderr)
for i, change in enumerate(changes):
    before = digest(calls[i])
    exec(change)
    unseen += [i] * (digest(calls[i]) == before)
    assert calls[i]() == 2, change
raised = []
while True:
    try:
        print([[value for value, _ in run()], unseen, raised])
        break
    except RuntimeError as error:  # it names one change; the others go on without that
        i = int(re.match(r"\\S*?[HG](\\d+)x\\S* does not have the caller's value", str(error))[1])
        assert i not in raised, error
        raised.append(i)
        calls[i] = lambda: None
"""


@pytest.mark.parametrize("place", ["script", "module"])
def test_holders(place):
    table = CACHES + HOLDERS + (OF_MODULES if place == "module" else [])
    rows = [[re.sub(r"\b([HG])\b", rf"\g<1>{i}x", text) for text in row] for i, row in enumerate(table)]
    definitions = IMPORTS + "".join(row[0] + "\n" for row in rows)
    if place == "module":
        write("lib.py", definitions)
        definitions = IMPORTS + "import lib\nfrom lib import *\n"
    changes = [change.replace("@", "lib." * (place == "module")) for _, change, _ in rows]
    calls = ", ".join("lambda: " + row[2] for row in rows)
    stdout, stderr = start_script(f"{definitions}changes, calls = {changes!r}, [{calls}]{SCRIPT}").communicate()
    assert stdout and stderr.startswith("CHANGES\n"), stderr
    values, unseen, raised = ast.literal_eval(stdout)
    warned = set(map(int, re.findall(r"(?m)^warning: \S*?[HG](\d+)x", stderr)))
    assert {"silent": [table[i] for i, value in enumerate(values) if value != 2 and i not in {*warned, *raised}],
            "warned in vain": [table[i] for i in warned if values[i] == 2],
            "resumed": [table[i] for i in unseen if i >= len(CACHES)]} == {"silent": [], "warned in vain": [], "resumed": []}, stderr


def test_caches_that_are_as_computed():
    write("lib.py", "import functools, threading\n@functools.cache\ndef load(name): print(name); return {name: {1, 'a', 'b'}}\n"
                    "@functools.lru_cache\ndef lock(name): return [threading.Lock(), {'k': [name]}]")
    assert start_script("""
        import functools, lib, sheaf
        own = functools.cache(lambda name: [name])
        def work(name): return lib.load(name), own(name), bool(lib.lock(name))
        work("a"), work("b")
        list(sheaf.map(work, "ac", jobs=1))
        """).communicate() == ("a\nb\na\nc\n", "")
