"""Finds the binary, and translates keyword arguments to its flags."""

import difflib
import os
import re
import shlex
import shutil
import sysconfig
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from ._errors import SheafError

# By the codes of the binary's remedies.
_ADVICE = {"install-packages": "add python=True or conda=FILE",
           "write-to-out": "return results from the call or write a new file in each call, and print logs",
           "print-or-write": "return the data, or write one file", "own-file": "give each call its own file",
           "no-resume": "change the key of resume", "no-trace": "add trace=False", "rerun": "add rerun=True",
           "accept": "add accept=True",
           "rerun-is-set": "rerun=True is set", "by-time": "add by_time=True", "redo-names-it": "redo= names it",
           "still-open": " after the call\nclose it before the function returns: use `with open(...)`, or contextlib.closing for a "
                         "database or a handler of logging"}
_RENAMED = {"jobs": "j", "with_": "with", "variables": "var", "params": "param"}
_COMMON = ("jobs", "cores", "gpus", "memory", "max_memory", "env", "with_", "ignore", "trace", "timeout", "retries", "interpreter",
           "rate", "rerun", "accept", "redo", "by_time")
_SET_UP = "set up in the __init__ of a class for sheaf.map, or in a function of a module with functools.cache that each call uses"
# The keywords of concurrent.futures, multiprocessing and joblib.
_REMEDIES = {"initializer": _SET_UP, "initargs": _SET_UP, "chunksize": "sheaf.map has batch_size=N",
             **dict.fromkeys(["n_jobs", "max_workers", "num_workers", "workers", "processes"], "write jobs=N")}


def find() -> str:
    """Returns the path of the program. That of the wheel comes first, also if its environment is not activated."""
    if path := os.environ.get("SHEAF_AGENT"):
        if found := shutil.which(path):
            return os.path.abspath(found)
        raise SheafError(f"SHEAF_AGENT={path!r} is not a program")
    if found := shutil.which("sheaf", path=sysconfig.get_path("scripts")) or shutil.which("sheaf") or shutil.which("agent"):
        return os.path.abspath(found)
    raise SheafError("cannot find the program `sheaf` or `agent` in PATH\ninstall the wheel for this platform, which contains it, "
                     "or get it from https://github.com/sheaf-run/agent; SHEAF_AGENT can name it")


def flags(options: Mapping[str, Any]) -> list[str]:
    """Returns the flags for options: max_memory="2G" is -max-memory=2G. Lists and dictionaries repeat their flag."""
    result = []
    for name, value in options.items():
        if name == "trace":
            name, value = "no_trace", value is False
        if value is None or value is False or name == "token":
            continue
        if isinstance(value, timedelta):
            value = value.total_seconds()
        if name == "timeout" and isinstance(value, (int, float)):
            value = f"{value:f}s"
        elif name in ("memory", "max_memory") and isinstance(value, int):
            value = f"{value}B"
        elif isinstance(value, Mapping):
            value = [f"{key}={_text(v)}" for key, v in value.items() if v is not None]
        result += [f"{_flag(name)}={_text(v)}" for v in (value if isinstance(value, (list, tuple)) else [value])]
    return result


def _flag(name: str) -> str:
    return "-" + _RENAMED.get(name, name.replace("_", "-"))


def check_keywords(error: str, options: Mapping[str, Any]) -> None:
    """Raises a TypeError if the binary has not known the flag of an option."""
    for name in options:
        if re.match(rf"unknown flag: {re.escape(_flag(name))}(?![\w-])", error):
            similar = [f"write {known}=" for known in difflib.get_close_matches(name, _COMMON, 1)]
            remedy = _REMEDIES.get(name) or "".join(similar) or "see help(sheaf.map), and the flags in `agent help run`"
            raise TypeError(f"unexpected keyword argument {name!r}\n{remedy}")


def advice(text: str) -> str:
    """Returns a message with the remedies of Python in the place of those of the command line."""
    text = re.sub(r"<<([a-z-]+)>>", lambda code: _ADVICE.get(code[1], code[0]), text)
    text = re.sub(r"(?:(?<=to send them, add )|(?<=to send it, add ))(-with [^;]*)(?=;)", _shared_paths, text)
    text = re.sub(r"add -(ignore|redo) (?!PATH|GLOB)(.+)", lambda match: f"add {match[1]}={shlex.split(match[2])[0]!r}", text)
    text = re.sub(r"^-redo\b ?", "redo=", text)
    text = re.sub(r"(?<= with )-with\b(?! PATH| DIR)", "with_=", text)
    return re.sub(r"(?<!\S)-(with|project|ignore|redo) (PATH|DIR|GLOB)\b",
                  lambda match: f"{match[1].replace('with', 'with_')}={match[2]}", text)


def _shared_paths(flags: re.Match[str]) -> str:
    try:
        return f"with_={shlex.split(flags[0])[1::2]}"
    except ValueError:  # a name has a semicolon
        return flags[0]


def keywords(text: str) -> str:
    """Returns a message with keyword arguments in the place of the flags that limit a task."""
    def keyword(match: re.Match[str]) -> str:
        return ("jobs" if match[1] == "j" else match[1].replace("-", "_")) + (f'="{match[2]}"' if match[2] else "=")
    return re.sub(r"(?<!\S)-(timeout|memory|max-memory|j)\b(?:[ =](\d[\w.]*\w))?", keyword, advice(text))


def _text(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def environment(options: Mapping[str, Any]) -> dict[str, str]:
    """Returns the variables of the binary. A token is passed there, because other users can read arguments."""
    return {**os.environ, **({"SHEAF_TOKEN": options["token"]} if options.get("token") else {})}


def message(stderr: str) -> str:
    """Returns what the binary has printed as the message of an exception."""
    return re.sub(r"(?m)^error: ", "", stderr).strip()
