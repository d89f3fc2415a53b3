"""Printing in the caller."""

import re
import sys

_ESCAPED_BYTE = re.compile("[\udc80-\udcff]")

warned: set[str] = set()  # since the last map or Executor began


def show(stream: str, text: str) -> None:
    """Prints to sys.stdout or sys.stderr, which a notebook replaces. Bytes that surrogateescape has kept go to its buffer, if any."""
    if text and (file := getattr(sys, stream)):
        if not text.isascii() and _ESCAPED_BYTE.search(text):
            data = text.encode(errors="surrogateescape")
            if buffer := getattr(file, "buffer", None):
                file.flush()
                buffer.write(data)
                buffer.flush()
                return
            text = data.decode(errors="replace")
        try:
            file.write(text)
        except UnicodeEncodeError:
            file.write(text.encode("ascii", "backslashreplace").decode())


def warn(text: str) -> None:
    """Prints a warning once. It is not one of the module warnings, because many scripts ignore all of those."""
    if text not in warned:
        warned.add(text)
        show("stderr", f"warning: {text}\n")
