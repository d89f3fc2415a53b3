"""The calls of one Executor agree with direct calls, whatever the caller sets and undoes between them."""

from conftest import start_script, write

CONF = """
    import threading
    RATE, OPTIONS, _lock = 1, {"a": 1}, threading.Lock()
    class Shape:
        sides = 1
        def area(self): return 1
    def price(): return 1
    """

SCRIPT = """
    import calendar, logging, os, random, conf, sheaf
    from unittest import mock
    class Base:
        scale = size = 1
        def go(self): return FACTOR
    class Model(Base):
        size = 2
    FACTOR, ISLEAP = 1, calendar.isleap
    def classes():
        return Model.scale, Model.size, Model().go()
    def modules():
        return (conf.RATE, conf.OPTIONS, getattr(conf, "EXTRA", 0), conf.price(), conf.Shape.sides, getattr(conf.Shape, "width", 0),
                conf.Shape().area(), conf._lock == 5)
    def packages():
        return logging.getLogger("x").level, getattr(calendar, "extra", 0), calendar.isleap(4)
    def pid(function):
        return function() and os.getpid()
    class Assign:
        def start(self): calendar.extra = 5
        def stop(self): del calendar.extra
    class Replace:
        def start(self): calendar.isleap = lambda year: 5
        def stop(self): calendar.isleap = ISLEAP
    class Level:
        def start(self): logging.getLogger("x").setLevel(10)
        def stop(self): logging.getLogger("x").setLevel(0)
    patch = mock.patch.object
    changes = [patch(Model, "scale", 5), patch(Model, "size", 1), patch(Base, "scale", 7), patch(Model, "go", lambda self: 5),
               mock.patch("__main__.FACTOR", 3), patch(conf, "RATE", 5), mock.patch.dict(conf.OPTIONS, b=5),
               patch(conf, "EXTRA", 5, create=True), patch(conf, "price", lambda: 5), patch(conf.Shape, "sides", 5),
               patch(conf.Shape, "width", 5, create=True), patch(conf.Shape, "area", lambda self: 5), patch(conf, "_lock", 5),
               Assign(), Replace(), Level()]
    """


def run(text):
    write("conf.py", CONF)
    process = start_script(SCRIPT + text)
    _, stderr = process.communicate()
    assert (process.returncode, stderr) == (0, "")


def test_sequences(seed):
    run(f"""
    draw, active = random.Random({seed}), set()
    steps = draw.sample(range(len(changes)), len(changes))
    for step in steps[:]:  # each is undone soon
        steps.insert(steps.index(step) + draw.choice([1, 1, 2, 3]), step)
    with sheaf.Executor(1) as pool:
        for step in steps:
            changes[step].stop() if step in active else changes[step].start()
            active ^= {{step}}
            for function in draw.sample([classes, modules, packages, conf.price], 4):
                if function.__name__ != "price" or draw.random() < 0.5:
                    got, want = pool.submit(function).result(), function()
                    assert got == want, f"after step {{step}} of {{steps}}: got {{got}}, want {{want}}"
    """)


def test_alternation_and_new_values_keep_workers():
    run("""
    with sheaf.Executor(1) as pool:
        pids = set()
        for conf.RATE, Model.size in (1, 2), (2, 3), (1, 4):
            pids.update(pool.submit(pid, function).result() for function in (classes, modules, packages, conf.price, Model))
        assert len(pids) == 1, pids
    """)
