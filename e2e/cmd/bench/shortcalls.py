"""Prints the seconds that joblib takes for short calls, once its workers have started: shortcalls.py BACKEND CALLS PARALLELS MANY."""

import sys
import time

import joblib

import sheaf.joblib  # noqa: F401


def seconds(calls, repeats=1, **options):
    start = time.perf_counter()
    for _ in range(repeats):
        results = joblib.Parallel(n_jobs=2, **options)(joblib.delayed(abs)(-i) for i in range(calls))
        assert results == list(range(calls))
    return time.perf_counter() - start


if __name__ == "__main__":
    single, parallels, many = map(int, sys.argv[2:])
    with joblib.parallel_backend(sys.argv[1]):
        seconds(4)
        print(seconds(single, batch_size=1), seconds(4, parallels), seconds(many))
