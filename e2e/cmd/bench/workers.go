package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	inferenceItems = 2000
	noopItems      = 50_000
	workerRounds   = 3
)

// inferenceProgram takes argv[1] seconds to load and argv[2] for an item. With a number of items it uses a pool, else it is a worker.
const inferenceProgram = `import json, multiprocessing, os, sys, time
load, each = float(sys.argv[1]), float(sys.argv[2])
def infer(item):
    if each: time.sleep(each)
if len(sys.argv) > 3:
    with multiprocessing.Pool(2, time.sleep, (load,)) as pool:
        pool.map(infer, range(int(sys.argv[3])), chunksize=1)
    sys.exit()
time.sleep(load)
with open(os.environ["SHEAF_WORKER_IN"]) as requests, open(os.environ["SHEAF_WORKER_OUT"], "w", buffering=1) as replies:
    replies.write('{"ready":1}\n')
    for line in requests:
        request = json.loads(line)
        infer(request["items"][0])
        replies.write(json.dumps({"id": request["id"], "exit_code": 0}) + "\n")
`

// workers measures `agent run -worker` without root, beside Python's own pool.
func (b *bench) workers(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	if err := os.WriteFile(filepath.Join(s.dir, "infer.py"), []byte(inferenceProgram), 0o644); err != nil {
		return fmt.Errorf("write the worker: %w", err)
	}
	// compare returns the median seconds of the agent and of the pool.
	compare := func(items int, load, each time.Duration) (ours, pool float64, err error) {
		program := fmt.Sprint("python3 infer.py ", load.Seconds(), " ", each.Seconds())
		lines := []string{fmt.Sprintf("seq %d | $agent run -j2 -worker -- %s", items, program), fmt.Sprint(program, " ", items)}
		var seconds [2][]float64
		for order := []int{0, 1}; len(seconds[0]) < b.scaled(workerRounds); slices.Reverse(order) {
			for _, i := range order {
				cost, err := s.measure(ctx, lines[i])
				if err != nil {
					return 0, 0, err
				}
				seconds[i] = append(seconds[i], cost.wall.Seconds())
				slices.Sort(seconds[i])
			}
		}
		return quantile(seconds[0], 0.5), quantile(seconds[1], 0.5), nil
	}
	items := b.scaled(inferenceItems)
	ours, pool, err := compare(items, time.Duration(b.scaled(3000))*time.Millisecond, 10*time.Millisecond)
	if err != nil {
		return err
	}
	b.add(Figure{Key: "workers.inference", Name: fmt.Sprintf("agent run -worker: a slow start, and %d items of 10 ms", items), Value: ours,
		Unit: "s", Target: 14, AtMost: true, Limit: pool, LimitName: "multiprocessing.Pool"})
	items = b.scaled(noopItems)
	if ours, pool, err = compare(items, 0, 0); err != nil {
		return err
	}
	b.add(Figure{Key: "workers.rate", Name: "agent run -worker: no-op items in Python, each committed", Value: float64(items) / ours,
		Unit: "/s", Target: b.rateTarget(5000), Limit: float64(items) / pool, LimitName: "multiprocessing.Pool"})
	return nil
}
