# Runs a step of the part "network" on Dask, and prints its seconds: dasknetwork.py SCHEDULER NODES STEP TASKS SIZE
import os
import random
import sys
import time

from distributed import Client, wait

scheduler, nodes, step, tasks, size = sys.argv[1], int(sys.argv[2]), sys.argv[3], int(sys.argv[4]), int(sys.argv[5])


def produce(_):
    time.sleep(random.randint(1, 3) / 10)
    return os.urandom(size)


def consume(data):
    time.sleep(random.randint(1, 3) / 10)
    assert len(data) == size


with Client(scheduler) as client:
    client.wait_for_workers(nodes, timeout=200)
    began = time.monotonic()
    if step == "produce":
        files = client.map(produce, range(tasks), pure=False)
        wait(files)
        client.publish_dataset(files=files, override=True)
    else:
        files = client.get_dataset("files")
        if step == "model":
            client.replicate(files)
            files *= 2 * sum(client.nthreads().values())
        client.gather(client.map(consume, files, pure=False))
    print(time.monotonic() - began)
