"""Wherever the user's code changes a package, workers get the present value, or a warning names the line."""

import re
import textwrap

import pytest

from conftest import run_script, start_script, write


@pytest.fixture(autouse=True)
def packages():
    for name in "pkg", "plots":
        write(f"site-packages/{name}.py", "LIMIT = 1\nparams = {}\n" + "".join(f"def set_{letter}(): pass\n" for letter in "abcdef"))


def run(text):
    """Returns what the script prints, and the places of its warnings."""
    stdout, stderr = start_script("import sys, sheaf; sys.path.append('site-packages')\n" + textwrap.dedent(text)).communicate()
    assert "Traceback" not in stderr, stderr
    return stdout, sorted(re.findall(r"([\w.\[\]]+:\d+: \S+) has no effect", stderr))


def test_functions_and_modules():
    write("lib.py", """\
        def setup():
            import pkg
            pkg.params["lib"] = 3
            pkg.set_b()
        def unused():
            import pkg
            pkg.set_c()
        if __name__ == "__main__":
            unused()
        """)
    write("early.py", "import pkg\npkg.params['early'] = 4\npkg.set_d()")
    write("lazy.py", "import pkg\npkg.set_e()")
    assert run("""\
        import early, lazy, pkg
        from lib import setup as prepare
        def work(x):
            import lazy
            return pkg.LIMIT, sorted(pkg.params.items())
        def plot():
            pkg.set_f()
            pkg.params["never"] = 5
        def main():
            pkg.LIMIT = None
            pkg.set_a()
            prepare()
            print(*sheaf.map(work, [0]))
            plot()
        main()
        """) == ("(None, [('early', 4), ('lib', 3)])\n", ["early.py:3: pkg.set_d", "lib.py:4: pkg.set_b", "main.py:12: pkg.set_a"])


@pytest.mark.parametrize("function, want", [("work", []), ("lib.work", []), ("Child", []), ("functools.partial(Child)", []),
                                            ("model", ["main.py:7: pkg.set_b"]), ("model.apply", ["main.py:7: pkg.set_b"])])
def test_lines_that_workers_run_too(function, want):
    write("lib.py", "import pkg\ndef setup(): pkg.set_c()\ndef work(x): setup()")
    trial = f"{function}(0)" if "work" in function else "model = Child(); model.apply(0)"
    assert run(f"""\
        import functools, lib, pkg
        def work(x):
            pkg.set_a()
        class Model:
            def __init__(self): self.setup()
            def setup(self): pkg.set_b()
            def apply(self, x): pkg.set_d()
            def __call__(self, x): self.apply(x)
        class Child(Model): pass
        {trial}
        list(sheaf.map({function}, [0]))
        """)[1] == want


def test_cells():
    assert run("""\
        from IPython.core.interactiveshell import InteractiveShell
        shell = InteractiveShell.instance()
        for cell in ["import pkg, sheaf", "pkg.LIMIT = 2\\npkg.set_a()", "pkg.LIMIT += 1",
                     "print(*sheaf.map(lambda x: pkg.LIMIT, [0]))\\npkg.set_b()"]:
            shell.run_cell(cell, store_history=True).raise_error()
        """) == ("3\n", ["In[2]:2: pkg.set_a"])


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


def test_any_discarded_call_may_be_a_setting():
    write("site-packages/loader.py", "class Safe:\n    def add_constructor(): pass\ndef tweak(): pass\ndef save_all(): pass")
    assert run("""\
        import calendar, csv, json, loader, logging, random, shutil, sqlite3, time, warnings
        calendar.setfirstweekday(6)
        sqlite3.register_adapter(bool, str)
        csv.register_dialect("excel", delimiter=";")
        loader.Safe.add_constructor()
        loader.tweak()
        loader.save_all(); json.dump(1, sys.stdout); logging.basicConfig(); random.shuffle([]); time.sleep(0); warnings.simplefilter("once")
        list(sheaf.map(lambda x: bool([calendar, csv, json, loader, logging, random, shutil, sqlite3, time, warnings]), [0]))
        """)[1] == ["main.py:3: calendar.setfirstweekday", "main.py:4: sqlite3.register_adapter", "main.py:5: csv.register_dialect",
                    "main.py:6: loader.Safe.add_constructor", "main.py:7: loader.tweak"]


def test_with_around_the_map():
    write("site-packages/ctx.py", "from contextlib import nullcontext\nno_grad = ended = Lock = Store = nullcontext")
    assert run("""\
        import ctx, numpy, tempfile
        with ctx.ended():
            pass
        with ctx.no_grad(), ctx.Lock(), ctx.Store() as store, tempfile.TemporaryDirectory(), numpy.errstate(all="raise"):
            print(*sheaf.map(lambda x: ctx and tempfile and numpy.geterr()["over"], [0]))
        list(sheaf.map(lambda x: bool(ctx), [0]))
        """) == ("raise\n", ["main.py:5: ctx.no_grad"])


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
        def other(table): table["never"] = 1; table.tweak()
        old = pkg.set_a()
        setattr(pkg, "LIMIT", 2)
        for name in ["LIMIT"]: setattr(pkg, name, 2)
        table, configure = pkg.params, None
        table = pkg.params
        table["k"] = 3
        configure = pkg.set_b
        configure()
        size = pkg.params.get("k")
        table = []
        table.append(other)
        print(*sheaf.map(lambda x: (pkg.LIMIT, pkg.params), [0]))
        """) == ("(2, {'k': 3})\n", ["main.py:11: configure", "main.py:4: pkg.set_a", "main.py:6: pkg.__dict__[name]"])


def test_locale_and_csv():
    assert run("""\
        import csv, locale
        def work(x): return csv.field_size_limit(), locale.setlocale(locale.LC_NUMERIC)
        for limit, name in (5, "C"), (5, "C.UTF-8"), (6, "C.UTF-8"):
            old = csv.field_size_limit(limit)
            locale.setlocale(locale.LC_ALL, name)
            print(*next(sheaf.map(work, [0], resume="v1")))
        """) == ("5 C\n5 C.UTF-8\n6 C.UTF-8\n", [])
