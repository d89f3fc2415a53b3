"""The backend for joblib, and arrays that workers share."""

import os

import numpy

import sheaf
from conftest import run_script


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
