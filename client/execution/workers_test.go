package execution

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// workerNode simulates a node on which partitions take a tenth of a second, and workers take loadTime to start.
type workerNode struct {
	*Core
	t       *testing.T
	now     time.Time
	running []*Execution
	loading map[*Execution]time.Time // until when
	loads   map[sheaf.RunID]int
	done    map[sheaf.RunID]int
}

const loadTime = 3 * time.Second

func newWorkerNode(t *testing.T, cores int64) *workerNode {
	n := &workerNode{Core: newTestCore(0), t: t, now: t0, loading: map[*Execution]time.Time{}}
	n.account = NewAccountant(Need{CPU: cores, Disk: 1000}, 0)
	n.Lease(t0.Add(time.Hour))
	return n
}

func (n *workerNode) add(id, key string, cores int64, count uint32) {
	r := n.AddRun(spec(id, func(s *Spec) { s.WorkerKey, s.Need, s.Timeout = key, Need{CPU: cores, Disk: 1}, time.Second }), false)
	n.MarkPreparing(r)
	n.Prepared(r, n.now)
	n.Assign(assign(id, 0, count), n.now)
}

// run advances the time, and counts loads and partitions from zero.
func (n *workerNode) run(d time.Duration) {
	n.loads, n.done = map[sheaf.RunID]int{}, map[sheaf.RunID]int{}
	for end := n.now.Add(d); n.now.Before(end); n.now = n.now.Add(100 * time.Millisecond) {
		ending := n.running
		n.running = nil
		for _, x := range ending {
			n.done[x.Run.ID]++
			exit(n.Core, x)
			n.settle()
		}
		for x, until := range n.loading {
			if !n.now.Before(until) {
				delete(n.loading, x)
				n.WorkerReady(x, loadTime, n.now)
			}
		}
		n.Tick(n.now, func(*Run) time.Duration { return 0 })
		n.settle()
	}
}

func (n *workerNode) settle() {
	for fx := effects(n.Core, n.now); !fx.Empty(); fx = effects(n.Core, n.now) {
		n.perform(fx)
	}
}

func (n *workerNode) perform(fx *Effects) {
	if len(fx.Stop) > 0 || !n.account.used.fitsIn(n.account.total) {
		n.t.Fatalf("got %d timeouts and %+v in use, want none and at most %+v", len(fx.Stop), n.account.used, n.account.total)
	}
	for _, x := range fx.Start {
		if x.Worker == nil || x.Worker.Data != nil {
			n.running = append(n.running, x)
			continue
		}
		n.loads[x.Run.ID]++
		x.Worker.Data, x.Worker.OutlivesRun, n.loading[x] = true, true, n.now.Add(loadTime)
		n.AwaitWorker(x)
	}
	for _, x := range fx.Store {
		n.Stored(x)
	}
	for _, w := range fx.StopWorker {
		n.WorkerStopped(w)
	}
}

func TestIdleWorkers(t *testing.T) {
	n := newWorkerNode(t, 2)
	n.add("a", "key", 1, 20)
	n.run(10 * time.Second)
	if n.loads["a"] != 2 || n.done["a"] != 20 || n.account.used != (Need{CPU: 2}) || n.Usage().Running != 0 {
		t.Fatalf("got loads %v, partitions %v, %+v, want 2, 20, and both cores reserved but idle", n.loads, n.done, n.Usage())
	}
	n.RunEnd("a", false, n.now)
	n.add("next", "key", 1, 20)
	if n.run(10 * time.Second); len(n.loads) != 0 || n.done["next"] != 20 {
		t.Errorf("next run: got loads %v, partitions %v, want none and 20", n.loads, n.done)
	}
	n.add("plain", "", 1, 1)
	if n.run(time.Second); n.done["plain"] != 1 || len(n.workers) != 1 {
		t.Errorf("another run: got partitions %v and %d workers, want 1 of each", n.done, len(n.workers))
	}
	if n.run(workerIdleTimeout); n.account.used != (Need{}) {
		t.Errorf("after the timeout: got %+v in use, want nothing", n.account.used)
	}
}

// Runs that compete for a node all make progress, and spend little of its time on loading.
func TestWorkersShareANode(t *testing.T) {
	const period = 5 * time.Minute
	for cores := int64(1); cores <= 4; cores++ {
		for _, other := range []struct {
			key   string
			cores int64
		}{{"b", 1}, {"", 1}, {"b", cores}, {"", cores}} {
			n := newWorkerNode(t, cores)
			n.add("a", "a", 1, 1_000_000)
			n.run(10 * time.Second)
			n.add("b", other.key, other.cores, 1_000_000)
			n.run(period)
			capacity := cores * int64(period/(100*time.Millisecond))
			a, b := int64(n.done["a"]), int64(n.done["b"])*other.cores
			if min(a, b) < capacity/4/other.cores || a+b < capacity*3/4 {
				t.Errorf("%d cores, %+v: got %d%% and %d%% of the node with loads %v, want a fair part each and 75%% in all",
					cores, other, 100*a/capacity, 100*b/capacity, n.loads)
			}
		}
	}
}
