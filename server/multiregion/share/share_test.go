package share_test

import (
	"encoding/json"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion/share"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// region is the log of a region that takes part in a run of region us.
type region struct {
	t     *testing.T
	m     *fsm.Machine
	index uint64
	book  *share.Ledger
}

func newRegion(t *testing.T) *region {
	r := &region{t: t, m: fsm.New(state.New(&state.MemoryChunks{})), book: share.NewLedger("us", "region.eu", 7)}
	r.apply(fsm.NewCommand(&fsm.RaiseLevel{Level: level.Newest}))
	r.apply(fsm.NewCommand(&fsm.RegisterNode{NodeJson: []byte(`{"id":"n"}`), BootId: "b"}))
	r.apply(fsm.NewCommand(&fsm.Release{Node: "n", Session: 1, Reconciled: true}))
	return r
}

func (r *region) snap() *state.Snapshot { return r.m.Store().Snapshot() }

func (r *region) apply(commands ...*fsm.Command) (last fsm.Reply) {
	r.t.Helper()
	for _, c := range commands {
		b, err := fsm.Encode(c)
		if err != nil {
			r.t.Fatal(err)
		}
		r.index++
		if last, err = r.m.Apply(r.index, b); err != nil {
			r.t.Fatal(err)
		}
	}
	return last
}

// open begins a share of a run with that many partitions.
func (r *region) open(run string, partitions int) error {
	r.t.Helper()
	job := sheaf.Job{Name: "j", Type: sheaf.JobBatch, Namespace: sheaf.DefaultNamespace, Count: partitions, Retry: sheaf.Retry{Attempts: 1}}
	b, err := json.Marshal(job)
	if err != nil {
		r.t.Fatal(err)
	}
	spec, origin := &wire.RunSpec{Run: run, JobJson: b}, &fsm.Share{Home: "us", Cluster: "c", Created: 5}
	reply := r.apply(r.book.Open(spec, origin))
	r.book.Opened(spec, origin, reply.Err)
	return reply.Err
}

func allPartitions(run string, partitions int) *wire.Executions {
	return &wire.Executions{Run: run, First: []uint32{0}, Count: []uint32{uint32(partitions)}, Attempt: []uint32{1}}
}

// TestResultsAreBatched: many results share one message to the home.
func TestResultsAreBatched(t *testing.T) {
	const partitions = 2*share.MaxResults + 100
	r := newRegion(t)
	if err := r.open("r", partitions); err != nil {
		t.Fatal(err)
	}
	r.apply(r.book.Assign(r.snap(), allPartitions("r", partitions))...)
	placement := &fsm.Placement{Run: "r", Node: "n", Session: 1, First: []uint32{0}, Count: []uint32{partitions}}
	placed := r.apply(fsm.NewCommand(&fsm.ApplyPlan{Placements: []*fsm.Placement{placement}})).Placed[0]
	if placed.Executions == nil {
		t.Fatal(placed.Reason)
	}
	for first := 0; first < partitions; first += 500 {
		x := &wire.Results{Run: "r", Generation: 1, Node: "n", Session: 1}
		for i := first; i < min(first+500, partitions); i++ {
			x.Partition, x.Attempt = append(x.Partition, uint32(i)), append(x.Attempt, placed.Executions.Attempt[0])
			x.Outcome, x.Failure = append(x.Outcome, byte(sheaf.OutcomeSucceeded)), append(x.Failure, 0)
			x.ExitCode, x.StartedMs, x.DurationMs = append(x.ExitCode, 0), append(x.StartedMs, 1), append(x.DurationMs, 1)
			x.CpuMs, x.PeakMemoryKib, x.Digest = append(x.CpuMs, 1), append(x.PeakMemoryKib, 1), append(x.Digest, make([]byte, 32)...)
		}
		r.apply(fsm.NewCommand(&fsm.CommitPartitions{Results: []*wire.Results{x}}))
	}
	messages, results := 0, 0
	for x := r.book.Ended(r.snap(), "r"); x != nil; x = r.book.Ended(r.snap(), "r") {
		messages++
		results += len(x.Partition)
		if x.Attempt[0] != 1 || x.Session != 7 || x.Node != "region.eu" {
			t.Fatalf("got attempt %d of node %s in session %d, want 1, region.eu and 7", x.Attempt[0], x.Node, x.Session)
		}
	}
	if messages != 3 || results != partitions {
		t.Errorf("got %d messages with %d results, want 3 with %d", messages, results, partitions)
	}
}

// TestRejectedShare: the home learns why a region cannot run its share, and again if it assigns more.
func TestRejectedShare(t *testing.T) {
	r := newRegion(t)
	r.apply(
		fsm.NewCommand(&fsm.RegisterJob{Run: "r",
			JobJson: []byte(
				`{"name":"j","type":"batch","namespace":"default","count":1,"retry":{"attempts":1,"delay":"0s","max_delay":"0s"}}`)}))
	if err := r.open("r", 3); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Fatalf("share with the ID of another run: got %v, want a conflict", err)
	}
	for range 2 {
		rejections := r.book.Rejections(r.snap())
		if len(rejections) != 1 || rejections[0].Run != "r" || rejections[0].Error != "run r exists in this region as another run" {
			t.Fatalf("got rejections %v, want one for run r", rejections)
		}
		if again := r.book.Rejections(r.snap()); len(again) > 0 {
			t.Fatalf("second call: got %v, want none", again)
		}
		if c := r.book.Assign(r.snap(), allPartitions("r", 3)); len(c) > 0 {
			t.Fatalf("got %d commands for a run that is not a share, want 0", len(c))
		}
	}
}

// TestRestartsAreReported: the home learns the usage of attempts that the region has preempted, even if the run ends without a result.
func TestRestartsAreReported(t *testing.T) {
	r := newRegion(t)
	if err := r.open("r", 1); err != nil {
		t.Fatal(err)
	}
	r.apply(r.book.Assign(r.snap(), allPartitions("r", 1))...)
	for n := int64(1); n <= 2; n++ {
		placement := &fsm.Placement{Run: "r", Node: "n", Session: 1, First: []uint32{0}, Count: []uint32{1}}
		placed := r.apply(fsm.NewCommand(&fsm.ApplyPlan{Placements: []*fsm.Placement{placement}})).Placed[0]
		r.apply(fsm.NewCommand(&fsm.CommitPartitions{Results: []*wire.Results{{Run: "r", Generation: 1, Node: "n", Session: 1,
			Partition: []uint32{0}, Attempt: placed.Executions.Attempt, Outcome: []byte{byte(sheaf.OutcomeLost)},
			Failure: []byte{byte(sheaf.FailPreempted)}, ExitCode: []int32{0},
			StartedMs: []int64{1}, DurationMs: []uint32{7}, CpuMs: []uint32{3}, PeakMemoryKib: []uint32{1}, Digest: make([]byte, 32)}}}))
		if n == 2 {
			r.apply(r.book.End(r.snap(), &wire.RunEnd{Run: "r", Status: string(sheaf.RunCancelled)})...)
		}
		var reports []*wire.Restarts
		for range 2 {
			for _, run := range r.book.Runs() {
				if x := r.book.Ended(r.snap(), run); x != nil {
					reports = append(reports, x.Restarts)
				}
			}
		}
		if len(reports) != 1 || reports[0].GetAttempts() != n || reports[0].GetPreempted() != n ||
			reports[0].GetDurationMs() != 7*n || reports[0].GetCpuMs() != 3*n {
			t.Errorf("got the reports %v, want one with %d restarts of 7 ms and 3 ms of CPU time each", reports, n)
		}
	}
	if got := r.book.Runs(); len(got) > 0 {
		t.Errorf("got the runs %v after their end, want none", got)
	}
}
