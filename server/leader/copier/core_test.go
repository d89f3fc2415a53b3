package copier

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const testGraceMs = 300_000

// world is a core on a state machine. The test plays the nodes.
type world struct {
	*Core
	t       *testing.T
	machine *fsm.Machine
	index   uint64
	nowMs   int64
	orders  []Order
	// beforeStep, if set, is called with each step, and reports whether its checks pass.
	beforeStep func(*Step) bool
}

func (*world) Condition(*state.Node) (bool, string) { return true, "" }

func (w *world) HeardMs(sheaf.NodeID) int64 { return w.nowMs }

func (*world) NeededRuns(*state.Snapshot) func(*state.Run) bool {
	return func(*state.Run) bool { return false }
}

// newWorld registers nodes, each given as "ID DATACENTER FREE_GIB", and has run r succeed in its only partition on the first, a.
func newWorld(t *testing.T, jobFields string, nodes ...string) *world {
	w := &world{t: t, machine: fsm.New(state.New(new(state.MemoryChunks))), nowMs: 1_000_000}
	w.Core = NewCore(w, testGraceMs, 0)
	w.apply(&fsm.RaiseLevel{Level: level.Copies})
	for _, n := range nodes {
		f := strings.Fields(n)
		w.apply(&fsm.RegisterNode{BootId: "x", NodeJson: fmt.Appendf(nil, `{"id":%q,"name":%[1]q,"datacenter":%q,`+
			`"resources":{"disk":"%sGiB"},"attributes":{%q:"%d"},"drivers":[{"name":"mock","healthy":true}]}`,
			f[0], f[1], f[2], level.Attribute, level.Copies)})
	}
	w.submit("r", jobFields)
	w.commit(0, "a")
	return w
}

// commit has a partition of r succeed on a node.
func (w *world) commit(partition uint32, node string) {
	w.apply(&fsm.ApplyPlan{Placements: []*fsm.Placement{
		{Run: "r", Node: node, Session: 1, First: []uint32{partition}, Count: []uint32{1}},
	}})
	w.apply(&fsm.CommitPartitions{Results: []*wire.Results{{
		Run: "r", Node: node, Session: 1, Partition: []uint32{partition}, Attempt: []uint32{1},
		Outcome: []byte{byte(sheaf.OutcomeSucceeded)}, Failure: []byte{0}, ExitCode: []int32{0}, StartedMs: []int64{1},
		DurationMs: []uint32{1}, CpuMs: []uint32{0}, PeakMemoryKib: []uint32{0}, Digest: make([]byte, 32),
	}}})
}

func (w *world) submit(run, fields string) {
	w.apply(&fsm.RegisterJob{Run: run, JobJson: fmt.Appendf(nil,
		`{"name":%q,"namespace":"default","count":1,"datacenters":["*"],"retry":{"attempts":1},"task":{"driver":"mock"}%s}`, run, fields)})
}

func (w *world) snap() *state.Snapshot { return w.machine.Store().Snapshot() }

func (w *world) apply(body fsm.Body) {
	w.t.Helper()
	c := fsm.NewCommand(body)
	c.TimeMs = w.nowMs
	entry, err := fsm.Encode(c)
	if err != nil {
		w.t.Fatal(err)
	}
	w.index++
	if reply, err := w.machine.Apply(w.index, entry); err != nil || reply.Err != nil {
		w.t.Fatal(err, reply.Err)
	}
	w.NodesChanged()
	for _, id := range c.Effects().Runs {
		w.RunChanged(id)
	}
}

// after lets time pass, plans until no step is left, and compares the orders and evictions with want.
func (w *world) after(ms int64, want ...string) {
	w.t.Helper()
	w.nowMs += ms
	var got []string
	for isBusy := true; isBusy; {
		plan := w.Plan(w.snap(), w.nowMs)
		w.orders, isBusy = append(w.orders, plan.Orders...), len(plan.Steps) > 0
		for _, o := range plan.Orders {
			text := fmt.Sprintf("%s to %s", o.From.ID, o.To.ID)
			if o.Fetch.IsRepair {
				text += " as repair"
			}
			got = append(got, text)
		}
		for _, s := range plan.Steps {
			isConfirmed := w.beforeStep == nil || w.beforeStep(s)
			if s.Command != nil && isConfirmed {
				w.apply(s.Command)
			}
			if node, shed := w.Finished(w.snap(), s, isConfirmed, w.nowMs); shed != nil {
				got = append(got, fmt.Sprintf("%s evicts %v, whole %v, checked %v",
					node, shed.Outputs.First, shed.Whole, slices.Sorted(maps.Keys(s.Checks))))
			}
		}
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("got %q, want %q", got, want)
	}
}

// answer replies to the last order.
func (w *world) answer(reply *wire.Fetched) {
	o := w.orders[len(w.orders)-1]
	reply.Id = o.Fetch.Id
	w.Fetched(w.snap(), o.To.ID, reply, w.nowMs)
}

func (w *world) keep() { w.answer(&wire.Fetched{Kept: w.orders[len(w.orders)-1].Fetch.Outputs}) }

// wantRun compares the status of r, its holders and its waiver with want.
func (w *world) wantRun(want string) {
	w.t.Helper()
	snap := w.snap()
	r := snap.Run("r")
	got := fmt.Sprintf("%s on %s+%s %s", r.Status, snap.NodeID(r.Row(0).Node), snap.NodeID(r.Row(0).Copy), r.OneCopy)
	if got = strings.TrimSpace(got); got != want {
		w.t.Fatalf("got %q, want %q", got, want)
	}
}

// newCopiedWorld is newWorld after the copy to b.
func newCopiedWorld(t *testing.T, others ...string) *world {
	w := newWorld(t, "", append([]string{"a x 1", "b x 9"}, others...)...)
	w.after(0, "a to b")
	w.wantRun("merging on a+")
	w.keep()
	w.after(0)
	w.wantRun("succeeded on a+b")
	return w
}

func (w *world) reportFull(node sheaf.NodeID) {
	w.DiskPressure(node, &wire.Crowded{Bytes: 10, Runs: []*wire.Kept{{Run: "r", Bytes: 100}}}, w.nowMs)
}

func TestChoiceOfTarget(t *testing.T) {
	newWorld(t, "", "a x 1", "b x 1", "c x 3", "d x 2").after(0, "a to c")            // most room
	newWorld(t, "", "a x 1", "b y 9", "c x 1").after(0, "a to c")                     // the same datacenter
	newWorld(t, `,"datacenters":["y"]`, "a x 1", "b x 9", "c y 1").after(0, "a to c") // one of the job's
	newWorld(t, `,"datacenters":["y"]`, "a y 1", "b x 1").after(0, "a to b")          // any other rather than none
	newWorld(t, `,"copies":1`, "a x 1", "b x 1").after(testGraceMs)
	newWorld(t, "", "a x 1").after(testGraceMs)
}

func TestWaiverWhenAllAreFull(t *testing.T) {
	w := newWorld(t, "", "a x 1", "b x 2", "c x 1")
	w.after(0, "a to b")
	w.answer(&wire.Fetched{Refusal: "is full"})
	w.after(0, "a to c")
	w.wantRun("merging on a+")
	w.answer(&wire.Fetched{Refusal: "is full"})
	w.after(0)
	w.wantRun("succeeded on a+ b is full")
	w.after(rejectionMs, "a to b as repair")
	w.keep()
	w.after(0)
	w.wantRun("succeeded on a+b")
}

func TestWaiverWhenAllStall(t *testing.T) {
	w := newWorld(t, "", "a x 1", "b x 2", "c x 1")
	w.after(0, "a to b")
	w.after(stallMs - 1)
	w.answer(&wire.Fetched{IsProgress: true, Bytes: 1})
	w.after(stallMs - 1)
	w.after(1, "a to c")
	w.wantRun("merging on a+")
	w.after(stallMs, "a to b") // a last try
	w.after(probeMs)
	w.wantRun("succeeded on a+ the copy from a to b has stalled")
}

func TestRepairFollowsTheGrace(t *testing.T) {
	w := newCopiedWorld(t, "c x 1")
	w.apply(&fsm.NodeLost{Node: "a", Session: 1})
	w.after(0)
	w.after(testGraceMs - 1)
	w.wantRun("succeeded on b+a")
	w.after(tableMs, "b to c as repair")
	w.keep()
	w.after(0)
	w.wantRun("succeeded on b+c")
	w.after(testGraceMs)
}

func TestFullDiskMovesAndEvicts(t *testing.T) {
	w := newCopiedWorld(t, "c x 1")
	w.reportFull("b")
	w.after(0, "b to c as repair")
	w.keep()
	w.after(0)
	w.wantRun("succeeded on a+c")
	w.after(reliefMs, "b evicts [], whole true, checked [a]")
	w.after(reliefMs)
}

func TestRetryOverridesEviction(t *testing.T) {
	w := newCopiedWorld(t, "c x 1")
	w.beforeStep = func(*Step) bool {
		w.apply(&fsm.InvalidateOutput{Outputs: w.orders[0].Fetch.Outputs, Note: true})
		w.apply(&fsm.RetryRun{Run: "r", Which: fsm.RetryRun_WHICH_LOST})
		return true
	}
	w.reportFull("c")
	w.after(0)
	w.wantRun("running on +")
}

// TestFullDiskDropsOnlyForWaitingWork: a copy that cannot move goes only if work needs the space, and the other holder has its own.
func TestFullDiskDropsOnlyForWaitingWork(t *testing.T) {
	w := newCopiedWorld(t)
	w.reportFull("b")
	w.after(0)
	w.submit("next", "")
	w.beforeStep = func(*Step) bool { return false }
	w.after(reliefMs)
	w.wantRun("succeeded on a+b")
	w.beforeStep = nil
	w.after(checkDelayMs, "b evicts [0], whole false, checked [a]", "b evicts [], whole true, checked [a]")
	w.wantRun("succeeded on a+")
	w.after(refillMs, "a to b as repair") // b decides whether it has room again
}

// TestNoDropWhileNodeCanWait: work in the region is no reason to drop a copy, unless that node has to find space for it.
func TestNoDropWhileNodeCanWait(t *testing.T) {
	w := newCopiedWorld(t)
	w.submit("next", "")
	w.DiskPressure("b", &wire.Crowded{Bytes: 10, CanWait: true, Runs: []*wire.Kept{{Run: "r", Bytes: 100}}}, w.nowMs)
	w.after(0)
	w.after(reliefMs)
	w.wantRun("succeeded on a+b")
	w.reportFull("b")
	w.after(reliefMs, "b evicts [0], whole false, checked [a]", "b evicts [], whole true, checked [a]")
	w.wantRun("succeeded on a+")
}

// TestDropEnds: for as long as a report held, the leader dropped each copy that came back, although the node had found room for it.
func TestDropEnds(t *testing.T) {
	w := newWorld(t, `,"count":3`, "a x 1", "b x 9")
	w.after(0, "a to b")
	w.keep()
	w.commit(1, "b")
	w.after(0, "b to a")
	w.keep()
	w.after(0)
	w.reportFull("b")
	w.after(0, "b evicts [0], whole false, checked [a]")
	w.after(refillMs, "a to b as repair")
	w.keep()
	w.after(0)
	w.after(reliefMs)
	if got := w.snap().Run("r").CopiesOn(w.snap().Node("b").Number); got != 1 {
		t.Errorf("got %d copies on b, want 1", got)
	}
}

// TestReliefIsAnnounced: a node's work waits only while the leader says that space is being freed, and for as long as it says so.
func TestReliefIsAnnounced(t *testing.T) {
	check := func(w *world, when string, ms int64, want ...sheaf.NodeID) {
		t.Helper()
		w.nowMs += ms
		if got := w.Plan(w.snap(), w.nowMs).Relieved; !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}
	w := newCopiedWorld(t)
	w.reportFull("b")
	check(w, "nothing can go", 0)
	w.submit("next", "")
	check(w, "a drop begins", reliefMs, "b")
	check(w, "the other holder still hashes", 60*reliefMs, "b")

	w = newCopiedWorld(t, "c x 1")
	w.reportFull("b")
	w.after(0, "b to c as repair")
	check(w, "outputs move", reliefMs, "b")
	check(w, "the move has stalled", stallMs)

	w = newCopiedWorld(t, "c x 1")
	w.trafficOf("c").in.restsUntilMs = w.nowMs + stallMs
	w.reportFull("b")
	check(w, "the target rests from another repair", 0, "b")
}

// TestDropFollowsFailedMoves: a copy was dropped only after its move had stalled with every node of the cluster.
func TestDropFollowsFailedMoves(t *testing.T) {
	w := newCopiedWorld(t, "c x 8", "d x 7", "e x 6", "f x 5")
	w.submit("next", "")
	w.reportFull("b")
	w.after(0, "b to c as repair")
	w.after(stallMs, "b to d as repair")
	w.after(stallMs, "b to e as repair")
	w.after(stallMs, "b evicts [0], whole false, checked [a]", "a to f as repair", "b evicts [], whole true, checked [a]")
}

// TestHealedLinkCountsAgain: after a source was cut off, runs did not wait for its other links, although it had copied again.
func TestHealedLinkCountsAgain(t *testing.T) {
	w := newWorld(t, "", "a x 1", "b x 2", "c x 1")
	fail := func() { w.answer(&wire.Fetched{Error: "cut off"}) }
	w.after(0, "a to b")
	fail()
	w.after(0, "a to c")
	fail()
	w.after(minRetryMs, "a to b")
	fail()
	w.after(0, "a to c")
	if f := w.links[link{"a", "b"}]; !f.isLasting {
		t.Fatalf("got %+v, want that no run waits for the link to b", f)
	}
	w.keep()
	w.after(0)
	w.wantRun("succeeded on a+c")
	if f := w.links[link{"a", "b"}]; f != nil && f.isLasting {
		t.Errorf("got %+v, want that runs wait for the link to b again", f)
	}
}
