"""What a call uses beyond the variables that its code names: source files, mapped files and names in strings."""

import functools
import types

import numpy

import sheaf
from conftest import run_script, write


def test_module_edited_during_a_map():
    source = """
        import os
        def f(x):
            if x == 1 and os.path.exists("edit"):
                os.replace("edit", "lib.py")
                os._exit(1)
            return %r
        """
    script = "import lib, sheaf\nprint(*(r for r in sheaf.map(lib.f, range(3), jobs=1, errors='return', resume='v1') if type(r) is str))"
    write("lib.py", source % "old")
    write("edit", source % "newer")
    assert run_script(script) == "old newer\n"
    write("lib.py", source % "old")
    assert run_script(script) == "old old old\n"


def test_module_that_only_workers_import():
    def work(x):
        import os
        import sys
        sys.path.insert(0, "../ext")
        import net
        return net.V, os.urandom(8)

    results = []
    for value in 1, 1, 22, 22:
        write("../ext/net.py", f"V = {value}")
        results += sheaf.map(work, [0], resume="v1")
    assert results[0] == results[1] and results[2] == results[3] and results[2][0] == 22


def test_names_in_strings(on):
    assert run_script(f"""
        import threading, sheaf
        A, B, C, LOCK, start = 1, 2, 3, threading.Lock(), 4
        def query(text): return __import__("sys")._getframe(1).f_globals.get(text.strip("@"))
        def f(x): return eval("A + x"), globals().get("B"), "f LOCK"
        print(*sheaf.map(lambda x: (f(x), query("@C"), query("start")), [1], on={on!r}))
        """) == "((2, 2, 'f LOCK'), 3, None)\n"


def fill(i, out):
    out[i] = i + 1


def test_memmap_is_shared():
    for _ in range(2):  # the second file is as empty as the first was
        out = numpy.memmap("out", "i4", "w+", offset=12, shape=(3, 4))
        list(sheaf.map(functools.partial(lambda i, out: out.__setitem__(i, i + 1) or out.flush(), out=out[::-1, 1]), range(3), resume="v1"))
        assert out[:, 1].tolist() == [3, 2, 1]
    with sheaf.Executor() as pool:
        pool.submit(fill, 3, numpy.asarray(out)[2]).result()
        pool.submit(fill, 0, numpy.memmap("out", "i4", "c")).result()
    assert numpy.fromfile("out", "i4").tolist() == [0, 0, 0, 0, 3, 0, 0, 0, 2, 0, 0, 0, 1, 0, 4]


def test_memmap_is_copied_to_other_machines():
    array = numpy.memmap("out", "i4", "w+", shape=2)
    array[:] = 1, 2
    create, args = sheaf._memmaps.Sharer(types.SimpleNamespace(local=False, in_place=False)).reduce(array)
    copy = create(*args)
    array[0] = 3
    assert (copy.tolist(), copy.flags.writeable) == ([1, 2], False)
