"""Wherever the user's code changes a package by an assignment, workers get the present value."""

import re
import textwrap

import pytest

from conftest import run_script, start_script, write


@pytest.fixture(autouse=True)
def packages():
    for name in "pkg", "plots":
        write(f"site-packages/{name}.py", "LIMIT = 1\nparams = {}")


def run(text):
    stdout, stderr = start_script("import sys, sheaf; sys.path.append('site-packages')\n" + textwrap.dedent(text)).communicate()
    assert stderr == ""
    return stdout


def test_functions_and_modules():
    write("lib.py", "def setup():\n import pkg\n pkg.params['lib'] = 3")
    write("early.py", "import pkg\npkg.params['early'] = 4")
    assert run("""\
        import early, pkg
        from lib import setup as prepare
        def work(x):
            return pkg.LIMIT, sorted(pkg.params.items())
        def plot():
            pkg.params["never"] = 5
        def main():
            pkg.LIMIT = None
            prepare()
            print(*sheaf.map(work, [0]))
            plot()
        main()
        """) == "(None, [('early', 4), ('lib', 3)])\n"


@pytest.mark.pydata
def test_cells():
    assert run("""\
        from IPython.core.interactiveshell import InteractiveShell
        shell = InteractiveShell.instance()
        for cell in ["import pkg, sheaf", "pkg.LIMIT = 2", "pkg.LIMIT += 1", "print(*sheaf.map(lambda x: pkg.LIMIT, [0]))"]:
            shell.run_cell(cell, store_history=True).raise_error()
        """) == "3\n"


def test_resume_compares_the_packages_that_workers_import():
    results = run_script("""
        import os, sys, sheaf
        sys.path.append("site-packages")
        import pkg, plots
        def run(limit, size):
            pkg.LIMIT = limit
            plots.params["size"] = size
            print(*sheaf.map(lambda x: f"{pkg.LIMIT}:{os.urandom(8).hex()}", [0], resume="v1"))
        run(2, 8), run(2, 9), run(3, 9)
        """).split()
    assert results[0] == results[1] and [result[0] for result in results] == ["2", "2", "3"]


def test_with_around_the_map():
    assert run("""\
        import numpy
        with numpy.errstate(all="raise"):
            print(*sheaf.map(lambda x: numpy.geterr()["over"], [0]))
        """) == "raise\n"


def test_cached_function_with_defaults():
    write("conf.py", """
        import functools
        @functools.lru_cache
        def settings(name="app"): return {"scale": 1}
        @functools.cache
        def other(name="never"): print(name)
        def work(x): return settings()["scale"] if x else other("x")
        """)
    stdout, stderr = start_script("import conf, sheaf; conf.settings()['scale'] = 5; conf.other('a'); list(sheaf.map(conf.work, [1]))"
                                  ).communicate()
    assert (stdout, re.findall(r"warning: (\S+) does not have", stderr)) == ("a\n", ["conf.settings()"])


def test_other_spellings():
    assert run("""\
        import pkg
        def other(table): table["never"] = 1
        setattr(pkg, "LIMIT", 2)
        table = pkg.params
        table["k"] = 3
        table = []
        table.append(other)
        print(*sheaf.map(lambda x: (pkg.LIMIT, pkg.params), [0]))
        """) == "(2, {'k': 3})\n"


def test_locale_and_csv():
    assert run("""\
        import csv, locale
        def work(x): return csv.field_size_limit(), locale.setlocale(locale.LC_NUMERIC)
        for limit, name in (5, "C"), (5, "C.UTF-8"), (6, "C.UTF-8"):
            old = csv.field_size_limit(limit)
            locale.setlocale(locale.LC_ALL, name)
            print(*next(sheaf.map(work, [0], resume="v1", quiet=True)))
        """) == "5 C\n5 C.UTF-8\n6 C.UTF-8\n"
