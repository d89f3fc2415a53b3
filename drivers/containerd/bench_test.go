package containerd_test

import (
	"cmp"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/pkg/cio"
	"github.com/containerd/containerd/v2/pkg/oci"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// slots is how many executions a client runs concurrently: more than the driver creates concurrently.
const slots = 8

// BenchmarkCold runs containers that do nothing, from start to removal. It compares the driver with a loop
// over the same daemon and image, at the loop's best concurrency. Their rounds alternate, so that both see
// the same machine. It prints the containers per second of both, and their ratio.
func BenchmarkCold(b *testing.B) {
	n, _ := open(b, containerd.New(), b.TempDir(), busybox(b, ""))
	conn, ctx := dial(b, daemon)
	const round = 40
	var elapsed time.Duration
	rawElapsed := map[int]time.Duration{} // by concurrency
	for i := 0; b.Loop(); i++ {
		for _, concurrency := range []int{2, 4, 8} {
			startTime := time.Now()
			starts := make(chan *driverpb.Start, round)
			for range round {
				starts <- n.start("/bin/true")
			}
			runConcurrently(slots, round, func() { wantExit(b, n.session.Run(<-starts), 0) })
			for { // the driver removes a container after it has reported its end
				left, err := conn.ContainerService().List(ctx)
				if err != nil {
					b.Fatal(err)
				}
				if len(left) == 0 {
					break
				}
				time.Sleep(10 * time.Millisecond)
			}
			elapsed += time.Since(startTime)
			startTime = time.Now()
			runWithRawClient(b, n.handle, i*1000+concurrency*100, concurrency, round)
			rawElapsed[concurrency] += time.Since(startTime)
		}
	}
	// The best concurrency is that of all rounds together. The best of each round would also pick the machine's best moments.
	bestAt := slices.MinFunc(slices.Collect(maps.Keys(rawElapsed)), func(x, y int) int { return cmp.Compare(rawElapsed[x], rawElapsed[y]) })
	best := rawElapsed[bestAt]
	elapsed /= time.Duration(len(rawElapsed))
	driverRate, rawRate := float64(b.N*round)/elapsed.Seconds(), float64(b.N*round)/best.Seconds()
	b.ReportMetric(driverRate, "containers/s")
	b.ReportMetric(rawRate, "raw/s")
	b.ReportMetric(driverRate/rawRate, "ratio")
	b.Logf("%.1f containers/s, the raw loop %.1f/s at concurrency %d: ratio %.2f", driverRate, rawRate, bestAt, driverRate/rawRate)
}

// BenchmarkKept runs programs that do nothing in pooled containers, from start to end, as many concurrently as there
// are CPUs. It compares them with a shell in one of the containers that forks and executes the same
// program again and again. Their rounds alternate.
func BenchmarkKept(b *testing.B) {
	n, _ := open(b, containerd.New(), b.TempDir(), busybox(b, ""))
	const round = 2000
	loop := func(count int) time.Duration {
		startTime := time.Now()
		wantExit(b, n.session.Run(n.pooled(fmt.Sprintf("i=0; while [ $i -lt %d ]; do /bin/true; i=$((i+1)); done", count))), 0)
		return time.Since(startTime)
	}
	pass := func(count int) time.Duration {
		starts := make(chan *driverpb.Start, count)
		for range count {
			start := n.start("/bin/true")
			start.Share = "a task"
			starts <- start
		}
		startTime := time.Now()
		runConcurrently(runtime.NumCPU(), count, func() { wantExit(b, n.session.Run(<-starts), 0) })
		return time.Since(startTime)
	}
	pass(10 * runtime.NumCPU()) // creates the containers
	var elapsed, forks time.Duration
	for b.Loop() {
		elapsed += pass(round)
		forks += loop(round) - loop(0)
	}
	driverRate, rawRate := float64(b.N*round)/elapsed.Seconds(), float64(b.N*round)/forks.Seconds()
	b.ReportMetric(driverRate, "programs/s")
	b.ReportMetric(rawRate, "forks/s")
	b.ReportMetric(driverRate/rawRate, "ratio")
}

// runConcurrently calls do count times, with the given concurrency.
func runConcurrently(concurrency, count int, do func()) {
	var left atomic.Int64
	left.Store(int64(count))
	var workers sync.WaitGroup
	for range concurrency {
		workers.Go(func() {
			for left.Add(-1) >= 0 {
				do()
			}
		})
	}
	workers.Wait()
}

// runWithRawClient uses containerd directly: container, task, wait, start, delete.
func runWithRawClient(b *testing.B, digest string, first, concurrency, count int) {
	conn, ctx := dial(b, daemon)
	list, err := conn.ListImages(ctx, "target.digest=="+digest)
	if err != nil || len(list) == 0 {
		b.Fatal(list, err)
	}
	img := list[0]
	var number atomic.Int64
	number.Store(int64(first))
	runConcurrently(concurrency, count, func() {
		id := fmt.Sprintf("raw-%d", number.Add(1))
		c, err := conn.NewContainer(ctx, id, client.WithNewSnapshot(id, img),
			client.WithNewSpec(oci.WithImageConfig(img), oci.WithProcessArgs("/bin/true")))
		if err != nil {
			b.Error(err)
			return
		}
		task, err := c.NewTask(ctx, cio.NullIO)
		if err != nil {
			b.Error(err)
			return
		}
		exit, err := task.Wait(ctx)
		if err == nil {
			err = task.Start(ctx)
		}
		if err != nil {
			b.Error(err)
			return
		}
		if st := <-exit; st.ExitCode() != 0 {
			b.Error(st.ExitCode(), st.Error())
		}
		if _, err := task.Delete(ctx); err != nil {
			b.Error(err)
		}
		if err := c.Delete(ctx, client.WithSnapshotCleanup); err != nil {
			b.Error(err)
		}
	})
}
