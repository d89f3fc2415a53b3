package tracker

import (
	"math"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const committed, recorded, superseded = wire.Verdict_VERDICT_COMMITTED, wire.Verdict_VERDICT_RECORDED, wire.Verdict_VERDICT_SUPERSEDED

// second returns the time n seconds into a test.
func second(n int) time.Time { return time.Unix(1_000_000+int64(n), 0) }

func newTracker() *Tracker { return New(state.New(new(state.MemoryChunks)).Snapshot) }

// start reports attempts at partitions of run "r".
func start(t *Tracker, node sheaf.NodeID, first, count, attempt uint32, now time.Time) {
	t.Started(node, &wire.Executions{Run: "r", First: []uint32{first}, Count: []uint32{count}, Attempt: []uint32{attempt}}, now)
}

// finish reports a result of run "r".
func finish(t *Tracker, partition, attempt uint32, verdict wire.Verdict, now time.Time) {
	results := &wire.Results{Run: "r", Node: "a", Partition: []uint32{partition}, Attempt: []uint32{attempt}, DurationMs: []uint32{5000}}
	t.Ended(results, &wire.Answers{Verdict: []byte{byte(verdict)}}, now)
}

func TestWindowRates(t *testing.T) {
	var w window
	if got := w.perSecond(second(0), 10); got != 0 {
		t.Errorf("empty window: got %v, want 0", got)
	}
	for i := range 300 { // 100 a second for three seconds
		w.add(second(0).Add(time.Duration(i)*10*time.Millisecond), 1)
	}
	for _, tt := range []struct {
		now     int
		seconds int64
		want    float64
	}{{3, 10, 100}, {3, 3, 100}, {5, 10, 60}, {5, 1, 0}, {10, 10, 30}, {63, 10, 0}} {
		if got := w.perSecond(second(tt.now), tt.seconds); math.Abs(got-tt.want) > tt.want*0.05+0.01 {
			t.Errorf("at second %d, over %d s: got %v, want %v", tt.now, tt.seconds, got, tt.want)
		}
	}
}

func TestProgress(t *testing.T) {
	tr := newTracker()
	start(tr, "a", 10, 2, 1, second(3))
	start(tr, "b", 4, 2, 1, second(0))
	start(tr, "a", 20, 2, 1, second(1))
	finish(tr, 10, 0, superseded, second(0)) // an older attempt does not affect the running one
	finish(tr, 11, 1, committed, second(0))
	p := tr.Progress("r", second(5))
	if got, want := p.Running.String(), "4-5,10,20-21"; got != want {
		t.Errorf("running: got %s, want %s", got, want)
	}
	if len(p.Slowest) != 3 || p.Slowest[0].Partition != 4 || p.Slowest[1].Partition != 5 || p.Slowest[2].Partition != 20 {
		t.Errorf("slowest: got %+v, want partitions 4, 5 and 20", p.Slowest)
	}
	tr.NodeLost("b")
	if got, want := tr.Progress("r", second(0)).Running.String(), "10,20-21"; got != want {
		t.Errorf("running after b was lost: got %s, want %s", got, want)
	}
	tr.Forget("r")
	if got := tr.Progress("r", second(0)); got.Running != nil || len(tr.runs) != 0 {
		t.Errorf("after Forget: got %+v, want nothing", got)
	}
}

func TestHeartbeatReportsChanges(t *testing.T) {
	tr := newTracker()
	for i, tt := range []struct {
		heartbeat *wire.Pulse
		changed   bool
		grown     int
	}{
		{&wire.Pulse{}, false, 0},
		{&wire.Pulse{Error: "disk is full"}, true, 0},
		{&wire.Pulse{Error: "disk is full"}, false, 0},
		{&wire.Pulse{Runs: []*wire.RunRate{{Run: "r", Slots: 4, Rate: 10}}}, true, 1},
		{&wire.Pulse{Runs: []*wire.RunRate{{Run: "r", Slots: 4, Rate: 11}}}, false, 0},
		{&wire.Pulse{Runs: []*wire.RunRate{{Run: "r", Slots: 4, Rate: 20}}}, false, 1},
		{&wire.Pulse{Runs: []*wire.RunRate{{Run: "r", Slots: 5, Rate: 20}}}, false, 1},
	} {
		if changed, grown := tr.Heartbeat("a", tt.heartbeat, second(0)); changed != tt.changed || len(grown) != tt.grown {
			t.Errorf("heartbeat %d: got changed %v and %d grown runs, want %v and %d", i, changed, len(grown), tt.changed, tt.grown)
		}
	}
}
