"""Tells installed code from the user's."""

import os


def is_installed(path: str) -> bool:
    """Reports whether a path belongs to Python or to an installed package, and not to the user's project."""
    parts = os.path.abspath(path).split(os.sep)
    standard = os.path.dirname(os.__file__)
    return "site-packages" in parts or "dist-packages" in parts or path.startswith(standard) or not os.path.exists(path or ".")
