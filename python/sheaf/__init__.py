"""Run Python functions on many items: on this machine, a cluster, SSH hosts or Slurm."""

from ._client import Client, Event, Node, Partition, Run
from ._errors import CrashError, Failure, OutOfMemoryError, RemoteTraceback, RunFailed, SheafError, TaskTimeoutError
from ._executor import Executor
from ._files import Files, files
from ._map import map

__all__ = [
    "Client", "CrashError", "Event", "Executor", "Failure", "Files", "Node", "OutOfMemoryError", "Partition", "RemoteTraceback", "Run",
    "RunFailed", "SheafError", "TaskTimeoutError", "files", "map",
]
