"""A worker's end of a channel, which _channels.py describes. It has a copy of this module, which therefore needs only the standard library.
"""

from __future__ import annotations

import contextlib
import json
import os
from typing import Callable, Iterator

REPLIES = "replies"  # the FIFO into which all workers write the names of their results
STREAMS = {"stdout": 1, "stderr": 2}


def path(scratch: str, channel: object, kind: str) -> str:
    """Returns the FIFO of a channel for its "calls", or for one of STREAMS."""
    return os.path.join(scratch, f"channel-{channel}.{kind}")


def listen(scratch: str, channel: str, run: Callable[[str, str], object]) -> None:
    """Runs the calls of a channel until an empty line. Each line has the file of a call, and the name for its result."""
    with _redirect(scratch, channel), open(path(scratch, channel, "calls"), "rb") as calls:
        with open(os.path.join(scratch, REPLIES), "wb", buffering=0) as replies:
            while line := calls.readline().strip():
                file, result = json.loads(line)
                run(file, result)
                replies.write(result.encode() + b"\n")


@contextlib.contextmanager
def _redirect(scratch: str, channel: str) -> Iterator[None]:
    originals = {fd: os.dup(fd) for fd in STREAMS.values()}
    for stream, fd in STREAMS.items():
        with open(path(scratch, channel, stream), "ab") as log:
            os.dup2(log.fileno(), fd)
    yield  # after an error the process exits, and the caller finds the traceback there
    for fd, original in originals.items():
        os.dup2(original, fd)
        os.close(original)
