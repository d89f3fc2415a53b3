package client

import (
	"fmt"
	"log/slog"
	"runtime"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
)

// BenchmarkMock measures the client's overhead per execution: durable records and a driver process, with a
// leader in this process that acks immediately. It prints executions per second and the heap growth over the
// last half.
func BenchmarkMock(b *testing.B) {
	l := newFakeLeader(b)
	l.countOnly = true
	l.start(l.config(func(c *Config) { c.Slots = 64; c.Logger = slog.New(slog.DiscardHandler) }))
	l.run("warm", mockJob(nil), 1)
	l.assign("warm", 0, 1, 1)
	l.waitFor("it is warm", func() bool { return l.counted == 1 })
	l.run("r", mockJob(nil), b.N)
	var half runtime.MemStats
	b.ReportAllocs()
	b.ResetTimer()
	started := time.Now()
	l.assign("r", 0, uint32(b.N), 1)
	l.waitFor("half of the results", func() bool { return l.counted > b.N/2 })
	b.StopTimer()
	paused := time.Now()
	runtime.GC()
	runtime.ReadMemStats(&half)
	gc := time.Since(paused)
	b.StartTimer()
	l.waitFor("all results", func() bool { return l.counted == b.N+1 })
	b.StopTimer()
	b.ReportMetric(float64(b.N)/(time.Since(started)-gc).Seconds(), "executions/s")
	var end runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&end)
	b.ReportMetric(float64(int64(end.HeapAlloc)-int64(half.HeapAlloc))/1024, "KiB-growth")
}

// BenchmarkOneRun measures a run of one partition on a warm client, from description to ack: describe, prepare, run, store, ack.
func BenchmarkOneRun(b *testing.B) {
	l := newFakeLeader(b)
	l.start(l.config(func(c *Config) { c.Logger = slog.New(slog.DiscardHandler) }))
	one := func(id string) {
		l.run(id, mockJob(nil), 1)
		l.assign(id, 0, 1, 1)
		l.result(id + ".0.1")
		l.send(&wire.FromServer{Body: &wire.FromServer_End{End: &wire.RunEnd{Run: id}}})
	}
	one("warm")
	b.ResetTimer()
	for i := range b.N {
		one(fmt.Sprint("r", i))
	}
}
