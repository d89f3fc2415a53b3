#!/usr/bin/env python3
"""Submits a job script of Snakemake with its threads, memory and GPUs, and prints the ID of the run."""

import json
import os
import shlex
import shutil
import sys

PREFIX = "# properties = "

script = sys.argv[-1]
with open(script, encoding="utf-8") as lines:
    job = next(json.loads(line[len(PREFIX):]) for line in lines if line.startswith(PREFIX))
resources = job.get("resources", {})

command = [shutil.which("sheaf") or "agent", "run", "-q", "-on", "cluster", "-shared-fs", "-detach", "-env", "PATH"]
command += ["-cores", str(max(job.get("threads", 1), 1))]
if resources.get("mem_mb"):
    command += ["-memory", f"{resources['mem_mb']}M"]
gpus = resources.get("gpus") or resources.get("gpu") or resources.get("nvidia_gpu")
if gpus:
    command += ["-gpus", str(gpus)]

os.execvp(command[0], command + ["--", shlex.quote(os.path.join(".", os.path.relpath(script)))])
