# Prints the seconds that a grid search takes: python3 gridsearch.py BACKEND ROWS FITS
import sys
import time

import joblib
import numpy
from sklearn import linear_model, model_selection

import sheaf.joblib  # noqa: F401

FOLDS = 5


def main(backend: str, rows: int, fits: int) -> None:
    X = numpy.random.default_rng(1).random((rows, 50))
    y = X[:, 0] ** 2
    grid = {"alpha": numpy.linspace(0.1, 10, max(1, fits // FOLDS))}
    began = time.monotonic()
    with joblib.parallel_backend(backend):
        model_selection.GridSearchCV(linear_model.Ridge(), grid, cv=FOLDS, n_jobs=2, refit=False).fit(X, y)
    print(time.monotonic() - began)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
