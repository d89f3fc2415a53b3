"""A plugin of pytest that runs joblib's own tests of its default backend with the backend "sheaf":

    pytest -p joblib_suite --pyargs joblib.test.test_parallel
"""

import os
import tempfile
from pathlib import Path

import pytest

import sheaf.joblib  # noqa: F401

# These read private attributes: the pool of a backend, the class of Parallel._backend, and the depth that loky keeps in its workers.
PRIVATE = {"test_parallel_as_context_manager", "test_error_capture", "test_nested_parallelism_limit",
           "test_nested_parallel_warnings[loky-multiprocessing-True]"}


@pytest.fixture(scope="session", autouse=True)
def register_in_children():
    """The tests name backends in nested calls, and their module does not import this one."""
    with tempfile.TemporaryDirectory() as directory, pytest.MonkeyPatch.context() as patch:
        Path(directory, "sitecustomize.py").write_text("import sheaf.joblib\n")
        patch.setenv("PYTHONPATH", directory, prepend=os.pathsep)
        yield


def pytest_collection_modifyitems(items):
    kept = []
    for item in items:
        params = getattr(getattr(item, "callspec", None), "params", {})
        backends = [name for name, value in params.items() if "backend" in name and isinstance(value, str) and value == "loky"]
        if backends and not PRIVATE & {item.name, item.originalname}:
            params.update(dict.fromkeys(backends, "sheaf"))
            if item.originalname == "test_multiple_generator_call_separated_gc":  # only loky fails the next call after a dropped one
                params["error"] = False
            kept.append(item)
    items[:] = kept
