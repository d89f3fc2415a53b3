"""Tells installed code from the user's."""

import os
import sys


def is_installed(path: str) -> bool:
    """Reports whether a path belongs to Python or to an installed package, and not to the user's project."""
    parts = os.path.abspath(path).split(os.sep)
    standard = os.path.dirname(os.__file__)
    return "site-packages" in parts or "dist-packages" in parts or path.startswith(standard) or not os.path.exists(path or ".")


def is_of_interpreter(entry: str) -> bool:
    """Reports whether an entry of sys.path is a directory of Python itself that is not its library, as there are on Windows."""
    own = sys.prefix, sys.base_prefix, os.path.join(sys.base_prefix, "DLLs")
    path = os.path.normcase(os.path.abspath(entry))
    return any(path == os.path.normcase(directory) for directory in own) and path != os.path.normcase(os.getcwd())
