"""The backend for joblib, and arrays that workers share."""

import os

import numpy
import pytest

import sheaf
from conftest import run_script


@pytest.mark.pydata
def test_grid_search_has_the_scores_of_joblib(on):
    assert run_script(f"""
        import joblib, sheaf.joblib
        from sklearn.datasets import make_classification
        from sklearn.model_selection import GridSearchCV
        from sklearn.tree import DecisionTreeClassifier
        X, y = make_classification(4000, 40, random_state=1)
        def scores(n_jobs):
            search = GridSearchCV(DecisionTreeClassifier(random_state=1), {{"max_depth": [1, 3]}}, cv=3, n_jobs=n_jobs)
            return search.fit(X, y).cv_results_["mean_test_score"].tolist()
        with joblib.parallel_backend("sheaf", on={on!r}, jobs=2):
            ours = scores(-1)
        print(ours == scores(1))
        """) == "True\n"


def test_arrays_threads_and_errors():
    assert run_script("""
        import os, joblib, numpy, sheaf.joblib
        from joblib import Parallel, delayed
        def look(large, small):
            return getattr(large, "filename", None), int(large[0]), small.flags.writeable, os.environ["OMP_NUM_THREADS"]
        large, small = numpy.zeros(200_000), numpy.zeros(10)
        with joblib.parallel_backend("sheaf", n_jobs=2, inner_max_num_threads=3):
            for large[0] in 1, 2:
                (file, *rest), = set(Parallel()(delayed(look)(large, small) for _ in range(6)))
                print(os.path.exists(file), *rest)
            try:
                Parallel()(delayed(int)(text) for text in ["1", "x", "3"])
            except ValueError:
                print(Parallel()(delayed(abs)(-i) for i in range(3)))
            print(Parallel(n_jobs=1)([delayed(os.getpid)()]) == [os.getpid()])
        """) == "False 1 True 3\nFalse 2 True 3\n[0, 1, 2]\nTrue\n"


def test_only_a_memmap_with_the_content_of_its_file_is_shared():
    numpy.save("x.npy", numpy.arange(6))
    read_only, private = numpy.load("x.npy", mmap_mode="r"), numpy.load("x.npy", mmap_mode="c")
    private[2] = 9

    def look(array):
        return getattr(array, "filename", None) is not None, array.flags.writeable, array.tolist()

    assert list(sheaf.map(look, [read_only[2::2], private[2::2]])) == [(True, False, [2, 4]), (False, True, [9, 4])]


def test_memmap_of_a_replaced_file_is_copied():
    numpy.save("x.npy", numpy.arange(3))
    old = numpy.load("x.npy", mmap_mode="r")
    numpy.save("new.npy", numpy.zeros(3, int))
    os.replace("new.npy", "x.npy")
    assert list(sheaf.map(numpy.ndarray.tolist, [old])) == [[0, 1, 2]]


def test_workers_end_with_the_backend():
    assert run_script("""
        import gc, os, time, joblib, sheaf.joblib
        gc.disable()
        def names():
            return set(joblib.Parallel()(joblib.delayed(os.getpid)() for _ in range(4)))
        with joblib.parallel_backend("sheaf", n_jobs=2):
            pids = names() | names()
        deadline = time.monotonic() + 30
        while any(os.path.exists(f"/proc/{pid}") for pid in pids) and time.monotonic() < deadline:
            time.sleep(0.05)
        print(len(pids) <= 2, time.monotonic() < deadline)
        """) == "True True\n"


def test_options_of_parallel():
    assert run_script("""
        import os, joblib, numpy, sheaf.joblib
        from joblib import Parallel, delayed
        def double(array):
            array *= 2
            return float(array[0]), "/folder/" in getattr(array, "filename", "")
        with joblib.parallel_backend("sheaf", n_jobs=2, initializer=os.chdir, initargs=["/"], idle_worker_timeout=5):
            print(*Parallel()([delayed(os.getcwd)()]))
            print(*Parallel(max_nbytes=None)([delayed(double)(numpy.ones(200_000))]))
            print(*Parallel(max_nbytes=10, mmap_mode="c", temp_folder="folder")([delayed(double)(numpy.ones(5))]), os.listdir("folder"))
        try:
            sheaf.joblib.Backend().configure(2, None, maxtasksperchild=1)
        except TypeError as error:
            print("maxtasksperchild" in str(error))
        """) == "/\n(2.0, False)\n(2.0, True) []\nTrue\n"


def test_arrays_keep_their_dtype_and_belong_to_their_calls():
    assert run_script("""
        import time, weakref, joblib, numpy, sheaf.joblib
        from joblib import Parallel, delayed
        if numpy.__version__.startswith("1."):
            from numpy.core._rational_tests import rational
        else:
            from numpy._core._rational_tests import rational
        seen, alive = [], 0
        def load(i):
            global alive
            seen.append(weakref.ref(array := numpy.full(140_000, float(i))))
            alive = max(alive, sum(ref() is not None for ref in seen))
            return array
        with joblib.parallel_backend("sheaf", n_jobs=2):
            large = numpy.zeros(600_000, rational), numpy.arange(400_000.0).reshape(2, -1).T
            print(*Parallel()(delayed(lambda a: (a.dtype.name, a[1].tolist() if a.ndim > 1 else 0))(a) for a in large))
            means = Parallel(batch_size=1)(delayed(numpy.mean)(load(i)) for i in range(30))
            print(means == list(range(30)), alive < 15)

            other = Parallel().__enter__()

            def outer():  # another Parallel ends while a call of this one waits
                yield from (delayed(time.sleep)(0.3) for _ in range(2))
                yield from (delayed(numpy.sum)(large[1]) for _ in range(2))
                other._backend.stop_call()
            print(Parallel(pre_dispatch="all", batch_size=1)(outer())[-1] == large[1].sum())
        """) == "('rational', 0) ('float64', [1.0, 200001.0])\nTrue True\nTrue\n"


@pytest.mark.parametrize("timeout", [None, 600], ids=["channels", "runs"])
def test_workers_last_whatever_n_jobs_is(timeout):
    assert run_script(f"""
        import os, time, joblib, sheaf.joblib
        def pids(n_jobs):
            return set(joblib.Parallel(n_jobs, batch_size=1)(joblib.delayed(lambda: time.sleep(0.02) or os.getpid())() for _ in range(30)))
        with joblib.parallel_backend("sheaf", timeout={timeout}):
            print(len(pids(2)) <= 2, len(pids(2) | pids(3) | pids(2) | pids(3)) <= 3)
        """) == "True True\n"
