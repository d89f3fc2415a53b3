"""A plugin of pytest that runs joblib's own tests of its default backend with the backend "sheaf":

    pytest -p joblib_suite --pyargs joblib.test.test_parallel
"""

import os
import tempfile
from pathlib import Path

import pytest

import sheaf.joblib  # noqa: F401

# These read attributes that only joblib's own backends have.
PRIVATE = {"test_parallel_as_context_manager"}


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
        if backends and item.originalname not in PRIVATE:
            params.update(dict.fromkeys(backends, "sheaf"))
            kept.append(item)
    items[:] = kept
