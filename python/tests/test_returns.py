"""Functions and classes that the caller has sent come back as its own objects, and unchanged."""

from conftest import run_script

SCRIPT = """
import functools, os, pickle, sheaf
SCALE, LATE = 1, None
def square(x): return x * x * SCALE
@functools.cache
def fib(n): return n if n < 2 else fib(n - 1) + fib(n - 2)
def decorate(function): return functools.wraps(function)(lambda x: function(x))
@decorate
def decorated(x): return x
@functools.singledispatch
def dispatched(x): return x
def power(n): return lambda x: x ** n
def local():
    class Local:
        def get(self): return SCALE
    return Local
class Outer:
    class Inner:
        def get(self): return SCALE
    @classmethod
    def make(cls): pass
Local = local()
SENT = [square, fib, decorated, dispatched, power(2), power(3), lambda: 1, lambda: 2, Local, Outer.Inner, Outer.Inner.get, Outer.make]
def members(): return [dict(vars(cls)).get(name) for cls in (Local, Outer, Outer.Inner) for name in ("get", "make")], __builtins__
before = members()
def echo(item): return item, square, os.urandom(4).hex()
def fail(item): raise ValueError(item)
def create(k): return lambda: k * SCALE
def assign(k):
    global LATE
    LATE = k
    return lambda: LATE
"""


def test_map_and_resume(on):
    script = SCRIPT + f"""
results = list(sheaf.map(echo, SENT, resume="v1", on={on!r}))
assert [result[:2] for result in results] == [(sent, square) for sent in SENT], results
pickle.dumps(results[0])
failure, = sheaf.map(fail, [SENT], errors="return", on={on!r})
assert failure.item == failure.error.args[0] == SENT and members() == before
print([token for *_, token in results])
"""
    assert run_script(script) == run_script(script)


def test_executor_and_redefinition():
    run_script(SCRIPT + """
with sheaf.Executor(1) as pool:
    assert pool.submit(echo, SENT).result()[0] == pool.submit(fail, SENT).exception().args[0] == SENT
    created, assigned = pool.submit(create, 2).result(), pool.submit(assign, 3).result()
    assert pool.submit(lambda: list(__import__("sheaf").map(lambda f: f, [square])) == [square]).result()
results, old = sheaf.map(echo, [Outer]), (Outer, square)
assert members() == before
def square(x): pass
class Outer: pass
assert next(results)[:2] == old
SCALE = 10
assert (created(), assigned(), LATE) == (20, 3, None)
""")
