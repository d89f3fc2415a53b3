package dispatch_test

import (
	"fmt"
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// fixture is a leader with one node, n, and one run, r, of 20 partitions.
type fixture struct {
	t     *testing.T
	m     *fsm.Machine
	core  *dispatch.Core
	index uint64
}

func newFixture(t *testing.T) *fixture {
	b := &fixture{t: t, m: fsm.New(state.New(&state.MemoryChunks{})), core: dispatch.New()}
	b.register("boot1")
	b.apply(fsm.NewCommand(&fsm.RegisterJob{Run: "r",
		JobJson: []byte(
			`{"name":"j","count":20,"retry":{"attempts":1,"delay":"0s","max_delay":"0s"},` +
				`"task":{"kill_timeout":"0s"},"failure":{"tolerate":0}}`)}))
	return b
}

func (b *fixture) snap() *state.Snapshot { return b.m.Store().Snapshot() }

func (b *fixture) apply(c *fsm.Command) fsm.Reply {
	b.t.Helper()
	data, err := fsm.Encode(c)
	if err != nil {
		b.t.Fatal(err)
	}
	b.index++
	r, err := b.m.Apply(b.index, data)
	if err != nil || r.Err != nil {
		b.t.Fatal(err, r.Err)
	}
	return r
}

func (b *fixture) register(boot string) uint64 {
	return b.apply(fsm.NewCommand(&fsm.RegisterNode{NodeJson: []byte(`{"id":"n"}`),
		BootId: boot})).Session
}

// place puts partitions first..first+count-1 on the node. It queues them only if known is set.
func (b *fixture) place(first, count uint32, known bool) {
	b.t.Helper()
	p := b.apply(fsm.NewCommand(&fsm.ApplyPlan{Placements: []*fsm.Placement{
		{Run: "r", Node: "n", Session: b.snap().Node("n").Session, First: []uint32{first}, Count: []uint32{count}}}})).Placed[0]
	if p.Executions == nil {
		b.t.Fatal(p.Reason)
	}
	if known {
		b.core.Placed("n", p.Executions)
	}
}

func (b *fixture) release(all []*fsm.Release) {
	b.t.Helper()
	for _, r := range all {
		b.core.Ended("n", b.apply(fsm.NewCommand(r)).Ended)
	}
}

func (b *fixture) hello(boot string, queued, executing, finished []*wire.Executions) dispatch.Reconciliation {
	b.t.Helper()
	rec, err := b.core.Hello(&wire.Hello{Node: "n", Session: b.snap().Node("n").Session, BootId: boot, Queued: queued, Executing: executing,
		Finished: finished}, b.snap())
	if err != nil {
		b.t.Fatal(err)
	}
	return rec
}

func list(first, count, attempt uint32) []*wire.Executions {
	return []*wire.Executions{{Run: "r", First: []uint32{first}, Count: []uint32{count}, Attempt: []uint32{attempt}}}
}

func (b *fixture) want(label string, got []*wire.Executions, want string) {
	b.t.Helper()
	formatted := ""
	for _, e := range got {
		for i, first := range e.First {
			formatted += fmt.Sprintf("%s@%d ", sheaf.Ranges{{First: int(first), Last: int(first + e.Count[i] - 1)}}, e.Attempt[i])
		}
	}
	if len(formatted) > 0 {
		formatted = formatted[:len(formatted)-1]
	}
	if formatted != want {
		b.t.Errorf("%s: got %q, want %q", label, formatted, want)
	}
}

func TestNothingIsSentTwice(t *testing.T) {
	b := newFixture(t)
	b.place(0, 5, true)
	b.want("without a stream", b.core.Next("n", 9, b.snap()), "")
	b.hello("boot1", nil, nil, nil)
	b.want("first", b.core.Next("n", 2, b.snap()), "0-1@1")
	b.want("rest", b.core.Next("n", 9, b.snap()), "2-4@1")
	b.want("again", b.core.Next("n", 9, b.snap()), "")
	if n := b.core.Delivered("n"); n != 5 {
		t.Errorf("got %d delivered, want 5", n)
	}
	b.core.Answered("n", &wire.Answers{Run: "r", Partition: []uint32{0, 1}, Attempt: []uint32{1, 1},
		Verdict: []byte{byte(wire.Verdict_VERDICT_COMMITTED), byte(wire.Verdict_VERDICT_RESEND)}})
	if n := b.core.Delivered("n"); n != 4 {
		t.Errorf("after a commit and a resend: got %d delivered, want 4", n)
	}
}

// TestReconnectedClient: executions that the same start of a client does not list never reached it, and are freed.
// Unsent executions stay in the queue.
func TestReconnectedClient(t *testing.T) {
	b := newFixture(t)
	b.hello("boot1", nil, nil, nil)
	b.place(0, 6, true)
	b.core.Next("n", 6, b.snap())
	b.place(6, 2, true)
	rec := b.hello("boot1", list(0, 2, 1), list(2, 1, 1), list(3, 1, 1))
	b.want("start", rec.Start, "0-1@1")
	b.want("kill", rec.Kill, "")
	if len(rec.Release) != 1 || len(rec.Release[0].Lost) != 0 {
		t.Fatalf("got releases %v, want one without losses", rec.Release)
	}
	b.want("free", rec.Release[0].Free, "4-5@1")
	b.release(rec.Release)
	b.want("sent", b.core.Next("n", 9, b.snap()), "6-7@1")
	if row := b.snap().Run("r").Row(4); row.State != sheaf.PartitionPending || row.Losses != 0 {
		t.Errorf("got %+v, want pending without losses", row)
	}
}

// TestRestartedClient: executions that were sent to an earlier start and that this one does not know count as lost.
// The same holds for a new leader, which does not know the delivered executions.
func TestRestartedClient(t *testing.T) {
	b := newFixture(t)
	b.hello("boot1", nil, nil, nil)
	b.place(0, 3, true)
	b.core.Next("n", 3, b.snap())
	b.place(3, 2, true)
	b.register("boot2")
	if b.core.Outdated("n", b.snap()) != true {
		t.Error("old session's stream: got current, want outdated")
	}
	b.want("on a stream of an old session", b.core.Next("n", 9, b.snap()), "")
	rec := b.hello("boot2", nil, list(2, 1, 1), nil)
	if len(rec.Release) != 1 || !rec.Release[0].Reconciled || len(rec.Release[0].Free) != 0 {
		t.Fatalf("got releases %v, want one that reconciles and frees nothing", rec.Release)
	}
	b.want("lost", rec.Release[0].Lost, "0-1@1")
	b.release(rec.Release)
	if !b.snap().Node("n").Placeable() {
		t.Error("got a node that is not placeable, want it placeable")
	}
	if row := b.snap().Run("r").Row(0); row.Losses != 1 {
		t.Errorf("got %+v, want 1 loss", row)
	}
	b.want("what was never sent", b.core.Next("n", 9, b.snap()), "3-4@1")

	b.core = dispatch.New()
	b.register("boot3")
	rec = b.hello("boot3", nil, nil, list(3, 1, 1))
	b.want("lost, to a new leader", rec.Release[0].Lost, "2@1 4@1")
}

func TestNewLeaderFreesUndelivered(t *testing.T) {
	b := newFixture(t)
	b.place(0, 3, false) // by the previous leader
	b.place(3, 1, true)
	rec := b.hello("boot1", list(0, 1, 1), nil, nil)
	b.want("free", rec.Release[0].Free, "1-2@1")
	b.want("start", rec.Start, "0@1")
}

func TestInvalidExecutionsAreKilled(t *testing.T) {
	b := newFixture(t)
	b.place(0, 2, true)
	rec := b.hello("boot1", list(0, 3, 1),
		[]*wire.Executions{{Run: "gone", First: []uint32{0}, Count: []uint32{1}, Attempt: []uint32{1}}, list(1, 1, 7)[0]}, list(5, 1, 1))
	b.want("kill", rec.Kill, "2@1 0@1 1@7")
	b.want("start", rec.Start, "0-1@1")
	b.want("sent", b.core.Next("n", 9, b.snap()), "")
	b.want("kills before", b.core.Kills("n", b.snap()), "")
	b.apply(fsm.NewCommand(&fsm.CancelRun{Run: "r"}))
	b.want("kills of a cancelled run", b.core.Kills("n", b.snap()), "0-1@1")
	b.want("once", b.core.Kills("n", b.snap()), "")
}

// TestRecordedResultsAreNotKilled: when the last result ends the run, the answer to it may still be on its way.
func TestRecordedResultsAreNotKilled(t *testing.T) {
	b := newFixture(t)
	b.hello("boot1", nil, nil, nil)
	b.place(0, 3, true)
	b.core.Next("n", 10, b.snap())
	b.apply(fsm.NewCommand(&fsm.CommitPartitions{Results: []*wire.Results{{
		Run: "r", Generation: 1, Node: "n", Session: b.snap().Node("n").Session, Partition: []uint32{0, 1}, Attempt: []uint32{1, 1},
		Outcome: []byte{byte(sheaf.OutcomeSucceeded), byte(sheaf.OutcomeSucceeded)}, Failure: []byte{0, 0}, ExitCode: []int32{0, 0},
		StartedMs: []int64{1, 1}, DurationMs: []uint32{1, 1}, CpuMs: []uint32{1, 1}, PeakMemoryKib: []uint32{1, 1},
		Digest: make([]byte, 64),
	}}}))
	b.apply(fsm.NewCommand(&fsm.CancelRun{Run: "r"}))
	b.want("kills", b.core.Kills("n", b.snap()), "2@1")
}

func TestRetract(t *testing.T) {
	b := newFixture(t)
	rec := b.hello("boot1", nil, nil, nil)
	b.place(0, 6, true)
	b.core.Next("n", 4, b.snap())
	if all := b.core.Withdraw("n", "r", 1, 1); len(all) != 1 {
		t.Fatal(all)
	} else {
		b.want("withdrawn", all[0].Free, "5@1")
		b.release(all)
	}
	request := b.core.Retract("n", "r", 1, 2)
	if request == nil || b.core.Retract("n", "r", 1, 2) != nil {
		t.Fatal("got no request or two, want exactly one")
	}
	response := &wire.TakenBack{Id: request.Id, Dropped: list(2, 2, 1)[0]}
	all := b.core.Retracted("n", response)
	b.want("taken back", all[0].Free, "2-3@1")
	b.release(all)
	if got := b.core.Retracted("n", response); got != nil {
		t.Errorf("duplicate response: got %v, want no commands", got)
	}
	if got := b.snap().Run("r").Ranges(sheaf.PartitionPending).String(); got != "2-3,5-19" {
		t.Errorf("got pending %s, want 2-3,5-19", got)
	}
	// A response on a closed stream is ignored: the next Hello reports the executions.
	request = b.core.Retract("n", "r", 1, 1)
	b.core.Closed("n", rec.Stream)
	if got := b.core.Retracted("n", &wire.TakenBack{Id: request.Id, Dropped: list(1, 1, 1)[0]}); got != nil {
		t.Errorf("response on a closed stream: got %v, want no commands", got)
	}
	next := b.hello("boot1", list(0, 1, 1), nil, nil)
	b.core.Closed("n", rec.Stream) // the old stream ends late
	b.want("free", next.Release[0].Free, "1@1")
	b.place(7, 1, true)
	b.want("sent on the stream that is open", b.core.Next("n", 9, b.snap()), "4@1 7@1")
}

func TestHelloOfAnOldSession(t *testing.T) {
	b := newFixture(t)
	b.register("boot1")
	for _, h := range []*wire.Hello{{Node: "n", Session: 1, BootId: "boot1"}, {Node: "n", Session: 2, BootId: "boot9"},
		{Node: "x", Session: 1}} {
		if _, err := b.core.Hello(h, b.snap()); sheaf.ClassOf(err) != sheaf.Conflict {
			t.Errorf("%v: got %v, want Conflict", h, err)
		}
	}
	b.apply(fsm.NewCommand(&fsm.NodeLost{Node: "n", Session: 2}))
	if _, err := b.core.Hello(&wire.Hello{Node: "n", Session: 2, BootId: "boot1"}, b.snap()); err == nil {
		t.Error("Hello of a lost node: got no error, want one")
	}
}

// TestReleasesFitCommands: reconciling a node with scattered work takes several commands, and the last one opens the
// session.
func TestReleasesFitCommands(t *testing.T) {
	b := newFixture(t)
	const n = 5000
	b.apply(fsm.NewCommand(&fsm.RegisterJob{Run: "wide",
		JobJson: []byte(
			`{"name":"j","count":20000,"retry":{"attempts":1,"delay":"0s","max_delay":"0s"},` +
				`"task":{"kill_timeout":"0s"},"failure":{"tolerate":0}}`)}))
	p := &fsm.Placement{Run: "wide", Node: "n", Session: 1}
	for i := range uint32(n) {
		p.First, p.Count = append(p.First, 2*i), append(p.Count, 1)
	}
	b.apply(fsm.NewCommand(&fsm.ApplyPlan{Placements: []*fsm.Placement{p}}))
	b.register("boot2")
	rec := b.hello("boot2", nil, nil, nil)
	if len(rec.Release) < 2 {
		t.Fatalf("got %d commands, want at least 2", len(rec.Release))
	}
	for i, r := range rec.Release {
		if r.Reconciled != (i == len(rec.Release)-1) {
			t.Errorf("command %d of %d: got reconciled = %v, want it only in the last", i+1, len(rec.Release), r.Reconciled)
		}
	}
	b.release(rec.Release)
	if c := b.snap().Run("wide").Counts(); c.Assigned != 0 {
		t.Errorf("got %+v, want none assigned", c)
	}
}

// A request that reached the node before the work did hid the next one, so the work stayed there.
func TestPostponedRetraction(t *testing.T) {
	for dropped, want := range []uint32{2, 1, 0} {
		b := newFixture(t)
		b.hello("boot1", nil, nil, nil)
		first := b.core.Retract("n", "r", 1, 2)
		b.place(0, 4, true)
		b.core.Next("n", 4, b.snap())
		b.core.Retract("n", "r", 1, 2)
		response := &wire.TakenBack{Id: first.Id, Dropped: &wire.Executions{Run: "r"}}
		if dropped > 0 {
			response.Dropped = list(2, uint32(dropped), 1)[0]
		}
		b.core.Retracted("n", response)
		if got := b.core.Postponed("n", response).GetMost(); got != want {
			t.Errorf("%d dropped: got a request for %d, want %d", dropped, got, want)
		}
	}
}
