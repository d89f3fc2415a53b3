"""The environment variables that this process has changed. They are part of the script, unlike those that it has inherited."""

import contextlib
import os
import re
from collections.abc import Iterable, Mapping
from typing import Any

# These describe this machine or this process, or are set by Jupyter, pytest and OpenCV.
_OF_THE_MACHINE = re.compile(r"(SHEAF|XDG|LD|DYLD|QT|JPY|PYTEST|PYDEVD)_.*|.*_VISIBLE_DEVICES|(PYTHON)?PATH|HOME|USER|PWD|TMPDIR|"
                             r"TERM|(GIT_)?PAGER|CLICOLOR(_FORCE)?|FORCE_COLOR|MPLBACKEND|LC_CTYPE")
# Libraries look at these, which differ from one login to the next.
_OF_THE_LOGIN = re.compile(r"(SSH|DBUS|SLURM|SUDO|TERM|TMUX|VSCODE|CONDA|WAYLAND|GPG)_.*|PYTHON.*|_|DISPLAY|XAUTHORITY|SHELL|SHLVL|OLDPWD|"
                           r"LOGNAME|USERNAME|HOSTNAME|MAIL|TMP|TMUX|STY|WINDOWID|COLUMNS|LINES|COLORTERM|NO_COLOR|VIRTUAL_ENV|"
                           r"KRB5CCNAME|INVOCATION_ID|JOURNAL_STREAM")
# A rotated credential must repeat no work. `agent run` has the same rule.
_SECRET = "(TOKEN|SECRET|PASSWORD|API_KEY|ACCESS_KEY)"
_CREDENTIAL = re.compile(f"(^|_){_SECRET}(_|$)|{_SECRET}$|^AWS_CREDENTIAL_EXPIRATION$")
# Importing scikit-learn sets these, which tune OpenMP's threads. Workers get them, but no result depends on them.
_TUNING = "KMP_"
_ALWAYS_SENT = re.compile("LANG|LC_.*|TZ|PYTHONHASHSEED")


def _at_start() -> dict[str, str]:
    # A process title may have overwritten the file, which then is not a list of assignments.
    with contextlib.suppress(OSError, ValueError), open("/proc/self/environ", "rb") as file:
        return dict(entry.split("=", 1) for entry in os.fsdecode(file.read()).split("\0")[:-1])
    return dict(os.environ)


_INHERITED = _at_start()


def _others(names: Iterable[str], options: Mapping[str, Any]) -> list[str]:
    """Returns the names that are neither the machine's nor in the option `env`."""
    env = options.get("env") or ()
    given = {entry.partition("=")[0] for entry in ([env] if isinstance(env, str) else env)}
    return sorted(name for name in names if name not in given and not _OF_THE_MACHINE.fullmatch(name))


def changed(options: Mapping[str, Any]) -> dict[str, str | None]:
    """Returns the variables that differ from those at the start. A deleted one is None.

    Credentials are left out. Workers on this machine inherit them, and others get them only through `env`.
    """
    names = _others({name for name, _ in os.environ.items() ^ _INHERITED.items()}, options)
    return {name: os.environ.get(name) for name in names if not is_credential(name)}


def compared(options: Mapping[str, Any]) -> dict[str, str]:
    """Returns the variables on which results depend if calls read them."""
    return {name: os.environ[name] for name in _others(os.environ, options) if not (is_of_login(name) or is_credential(name))}


def is_tuning(name: str) -> bool:
    return name.startswith(_TUNING)


def is_credential(name: str) -> bool:
    return bool(_CREDENTIAL.search(name))


def is_of_login(name: str) -> bool:
    return bool(_OF_THE_LOGIN.fullmatch(name))


def hash_seed(options: Mapping[str, Any]) -> list[str]:
    """Returns the flag that makes all workers of all runs agree on hash(str), and so on the order of sets."""
    return [f"-env={name}={os.environ.get(name) or 0}" for name in _others(["PYTHONHASHSEED"], options)]


def left_behind(options: Mapping[str, Any]) -> dict[str, bool]:
    """Returns the variables that other machines do not get, with whether each is a credential that this process has set."""
    sent = changed(options)
    return {name: os.environ[name] != _INHERITED.get(name) for name in _others(os.environ, options)
            if name not in sent and not _ALWAYS_SENT.fullmatch(name) and not is_of_login(name)}
