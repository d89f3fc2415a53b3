"""sheaf.Client. It runs the binary, which already knows variables, token files, TLS, failover, jobspecs, uploads and downloads."""

import dataclasses
import json
import os
import re
import subprocess
import tempfile
from collections.abc import Collection, Generator, Mapping
from datetime import datetime
from pathlib import Path
from typing import Any, TypeVar

from . import _agent
from ._errors import RunFailed, SheafError

T = TypeVar("T")

_FAILED, _CANCELLED, _TIMED_OUT = 3, 4, 124  # exit codes


@dataclasses.dataclass(frozen=True)
class Partition:
    index: int
    state: str
    attempt: int = 0
    exit_code: int | None = None
    node: str = ""
    reason: str = ""
    started: datetime | None = None
    ended: datetime | None = None
    cpu_ms: int = 0
    peak_memory_bytes: int = 0
    row: dict[str, str] = dataclasses.field(default_factory=dict)


@dataclasses.dataclass(frozen=True)
class Node:
    id: str
    name: str
    status: str
    eligible: bool
    datacenter: str = ""
    resources: dict[str, Any] = dataclasses.field(default_factory=dict)
    attributes: dict[str, str] = dataclasses.field(default_factory=dict)


@dataclasses.dataclass(frozen=True)
class Event:
    index: int
    time: datetime
    topic: str
    type: str
    key: str
    namespace: str = ""
    job: str = ""
    node: str = ""
    was: str = ""
    status: str = ""
    count: int = 0


@dataclasses.dataclass
class Run:
    """A run as it was last read. `refresh` and `wait` update it."""

    _client: "Client" = dataclasses.field(repr=False, compare=False)
    id: str
    name: str
    namespace: str
    status: str
    counts: dict[str, int]  # of its partitions: "total", and each state
    error: str = ""
    submitted: datetime | None = None
    started: datetime | None = None
    ended: datetime | None = None

    def _call(self, *args: str, **options: Any) -> bytes:
        return self._client._call(*args, namespace=self.namespace, **options)

    def refresh(self) -> "Run":
        vars(self).update(vars(self._client._run(json.loads(self._call("job", "status", self.id, json=True)))))
        return self

    def wait(self, timeout: float | None = None, *, check: bool = True) -> "Run":
        """Waits for the end of the run. It raises TimeoutError and, with `check`, RunFailed. Ctrl-C leaves the run running."""
        limit = None if timeout is None else max(timeout, 0.001)
        result = self._client._execute("job", "wait", self.id, namespace=self.namespace, timeout=limit)
        if result.returncode == _TIMED_OUT:
            raise TimeoutError(f"run {self.id} has not ended after {timeout} s")
        if result.returncode not in (_FAILED, _CANCELLED):
            _check(result.returncode, result.stderr)
        self.refresh()
        if result.returncode and check:
            raise RunFailed(f"run {self.id}: {self.error or self.status}")
        return self

    def stop(self) -> None:
        self._call("job", "stop", self.id)

    def partitions(self, state: str | None = None) -> list[Partition]:
        return [_decode(Partition, p) for p in json.loads(self._call("partition", "list", self.id, json=True, state=state)) or []]

    def logs(self, partition: int, *, stderr: bool = False) -> str:
        """Returns the lines that the latest attempt at a partition has printed."""
        lines = self._call("job", "logs", f"{self.id}/{partition}", stderr=stderr, json=True).splitlines()
        return "".join(json.loads(line)["line"] + "\n" for line in lines)

    def download(self, directory: "str | os.PathLike[str]", *, partial: bool = False) -> Path:
        """Writes the verified result to a directory, as `agent job results -o` does."""
        self._call("job", "results", self.id, o=os.fspath(directory), partial=partial)
        return Path(directory)

    def to_pandas(self) -> Any:
        """Returns a DataFrame with the outcome of each partition, after the columns of its row."""
        import pandas
        rows = []
        for partition in self.partitions():
            outcome = {name: value for name, value in vars(partition).items() if name != "row"}
            rows.append({**{f"row_{name}" if name in outcome else name: value for name, value in partition.row.items()}, **outcome})
        return pandas.DataFrame(rows, columns=None if rows else ["index"]).set_index("index")


class Client:
    """A cluster. What is not given comes from SHEAF_ADDR and the other variables, and from the token file."""

    def __init__(self, address: str | None = None, *, token: str | None = None, namespace: str | None = None, region: str | None = None,
                 ca_cert: str | None = None, client_cert: str | None = None, client_key: str | None = None,
                 tls_server_name: str | None = None) -> None:
        self._program = _agent.find()
        given = dict(ADDR=address, TOKEN=token, NAMESPACE=namespace, REGION=region, CACERT=ca_cert, CLIENT_CERT=client_cert,
                     CLIENT_KEY=client_key, TLS_SERVER_NAME=tls_server_name)
        self._env = {**os.environ, **{"SHEAF_" + name: os.fspath(value) for name, value in given.items() if value is not None}}

    def _execute(self, *args: str, **options: Any) -> "subprocess.CompletedProcess[bytes]":
        return subprocess.run([self._program, *args, *_agent.flags(options)], stdin=subprocess.DEVNULL, capture_output=True, env=self._env)

    def _call(self, *args: str, **options: Any) -> bytes:
        result = self._execute(*args, **options)
        _check(result.returncode, result.stderr)
        return result.stdout

    def _run(self, fields: dict[str, Any]) -> Run:
        return _decode(Run, {**fields, "_client": self, "counts": fields["partitions"]})

    def submit(self, jobspec: "str | os.PathLike[str]", *, variables: Mapping[str, object] | None = None,
               params: Mapping[str, object] | None = None, **options: Any) -> Run:
        """Submits a file with one job. `options` are flags of `agent job run`, such as upload=True."""
        values = {name: _variable(value) for name, value in (variables or {}).items()}
        path = os.path.join(os.getcwd(), jobspec)  # abspath would drop a link before ..
        reply = json.loads(self._call("job", "run", path, detach=True, json=True, variables=values, params=params, **options))
        if not isinstance(reply, dict) or "partitions" not in reply:
            raise SheafError(f"{os.fspath(jobspec)!r} was submitted, but it is not a single run\nfind its runs with Client.runs()")
        return self._run(reply)

    def run(self, name: str) -> Run:
        """Returns the run with an ID, or the latest run of a job."""
        return self._run(json.loads(self._call("job", "status", name, json=True)))

    def runs(self, filter: str | None = None) -> list[Run]:
        """Lists runs, such as those with 'status == "failed"'."""
        return [self._run(run) for run in json.loads(self._call("job", "list", json=True, filter=filter)) or []]

    def nodes(self, filter: str | None = None) -> list[Node]:
        return [_decode(Node, node) for node in json.loads(self._call("node", "list", json=True, filter=filter)) or []]

    def events(self, *topics: str, since: int | None = None, filter: str | None = None) -> Generator[Event, None, None]:
        """Yields events until it is closed: new ones, or those after the index `since`."""
        args = [self._program, "events", *_agent.flags(dict(json=True, topic=",".join(topics) or None, since=since, filter=filter))]
        with tempfile.TemporaryFile() as stderr:
            with subprocess.Popen(args, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr, env=self._env) as process:
                try:
                    for line in process.stdout or ():
                        yield _decode(Event, json.loads(line))
                    process.wait()
                finally:
                    process.kill()
            stderr.seek(0)
            _check(process.returncode, stderr.read())


def _variable(value: Any) -> object:
    """Returns a collection in the syntax of HCL, with nothing that is evaluated, and anything else as it is."""
    def plain(part: Any) -> Any:
        if isinstance(part, Mapping):
            return {plain(key): plain(member) for key, member in part.items()}
        if hasattr(part, "tolist"):  # of numpy and pandas
            part = part.tolist()
        if isinstance(part, (bytes, os.PathLike)):
            return os.fsdecode(part)
        return [plain(member) for member in part] if isinstance(part, Collection) and not isinstance(part, str) else part

    if not isinstance(value := plain(value), (list, dict)):
        return value
    escapes = {"$": r"\u0024", "%": r"\u0025", r"\b": r"\u0008", r"\f": r"\u000c"}
    return re.sub(r"\\.|[$%](?=[$%]*\{)", lambda match: escapes.get(match[0], match[0]), json.dumps(value, ensure_ascii=False, default=str))


def _check(code: int, stderr: bytes) -> None:
    if code:
        raise SheafError(_agent.message(stderr.decode(errors="replace")) or f"agent exited with code {code}")


def _decode(kind: type[T], fields: dict[str, Any]) -> T:
    values = {name: fields[name] for name in kind.__annotations__ if fields.get(name) is not None}
    for name in values.keys() & {"time", "submitted", "started", "ended"}:
        # Python 3.10 takes neither Z nor nanoseconds.
        values[name] = datetime.fromisoformat(re.sub(r"\.\d+", lambda m: m[0].ljust(7, "0")[:7], values[name]).replace("Z", "+00:00"))
    return kind(**values)
