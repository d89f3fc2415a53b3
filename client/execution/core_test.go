package execution

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

var t0 = time.Unix(1_800_000_000, 0)

// newTestCore returns a welcomed core with capacity for slots executions and a minute's lease.
func newTestCore(slots int) *Core {
	c := New(NewAccountant(Need{}, slots))
	c.Welcome(&wire.Welcome{LeaseMs: 60_000}, t0)
	return c
}

func spec(id string, change ...func(*Spec)) Spec {
	s := Spec{ID: sheaf.RunID(id), Generation: 1, Driver: "mock", Weight: 50,
		Limits: sheaf.Resources{Memory: 128 << 20, Disk: 256 << 20, Pids: 256}}
	for _, f := range change {
		f(&s)
	}
	return s
}

func assign(run string, first, count uint32) *wire.Executions {
	return &wire.Executions{Run: run, Generation: 1, First: []uint32{first}, Count: []uint32{count}, Attempt: []uint32{1}}
}

// addPreparedRun adds a prepared run with queued partitions.
func addPreparedRun(c *Core, s Spec, count uint32, now time.Time) *Run {
	r := c.AddRun(s, false)
	c.Assign(assign(string(s.ID), 0, count), now)
	var fx Effects
	c.Effects(now, &fx)
	c.Prepared(r, now)
	return r
}

func effects(c *Core, now time.Time) *Effects {
	fx := &Effects{}
	c.Effects(now, fx)
	return fx
}

func exit(c *Core, x *Execution) { c.Exited(&driverpb.Exited{Execution: x.ID}) }

func TestNothingBegins(t *testing.T) {
	for name, change := range map[string]func(*Core){
		"before it is prepared":       func(*Core) {},
		"between hello and welcome":   func(c *Core) { c.Prepared(c.Run("r"), t0); c.Hello() },
		"after the lease":             func(c *Core) { c.Prepared(c.Run("r"), t0); c.Lease(t0.Add(-time.Second)) },
		"while the node rejects work": func(c *Core) { c.Prepared(c.Run("r"), t0); c.SetRejecting(true) },
		"when preparing failed":       func(c *Core) { c.PrepareFailed(c.Run("r")) },
		"when all is retracted":       func(c *Core) { c.Retract("r", 1, 10); c.Prepared(c.Run("r"), t0) },
		"when all is killed":          func(c *Core) { c.Kill(assign("r", 0, 10), t0); c.Prepared(c.Run("r"), t0) },
		"when the run is over":        func(c *Core) { c.RunEnd("r", false, t0) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCore(4)
			c.AddRun(spec("r"), false)
			c.Assign(assign("r", 0, 10), t0)
			if fx := effects(c, t0); len(fx.Prepare) != 1 || len(fx.Start) != 0 {
				t.Fatalf("got %d prepares and %d starts, want 1 and 0", len(fx.Prepare), len(fx.Start))
			}
			change(c)
			if fx := effects(c, t0); len(fx.Start) != 0 {
				t.Fatalf("got %d starts, want none", len(fx.Start))
			}
		})
	}
}

// While a disk hangs, nothing more begins: ended executions must not pile up.
func TestNothingBeginsWhileTooMuchWaitsForTheDisk(t *testing.T) {
	c := newTestCore(64)
	addPreparedRun(c, spec("r"), 3*maxStoring, t0)
	var storing []*Execution
	started := 0
	for {
		fx := effects(c, t0)
		storing = append(storing, fx.Store...)
		if len(fx.Start) == 0 {
			break
		}
		started += len(fx.Start)
		for _, x := range fx.Start {
			exit(c, x)
		}
	}
	if started < maxStoring || started > maxStoring+64 {
		t.Fatalf("got %d starts while none was durable, want %d and at most 64 more", started, maxStoring)
	}
	for _, x := range storing {
		c.Stored(x)
	}
	if fx := effects(c, t0); len(fx.Start) == 0 {
		t.Error("got no starts once all are durable, want some")
	}
}

func TestLeaseStopsStartingOnly(t *testing.T) {
	c := newTestCore(2)
	addPreparedRun(c, spec("r"), 10, t0)
	running := effects(c, t0).Start
	if len(running) != 2 {
		t.Fatalf("got %d starts, want 2", len(running))
	}
	late := t0.Add(2 * time.Minute)
	exit(c, running[0])
	fx := effects(c, late)
	if len(fx.Start) != 0 || len(fx.Stop) != 0 || len(fx.Store) != 1 {
		t.Fatalf("without a lease: got %d starts, %d stops, %d stores; want 0, 0, 1", len(fx.Start), len(fx.Stop), len(fx.Store))
	}
	c.Lease(late.Add(time.Minute))
	if fx := effects(c, late); len(fx.Start) != 1 {
		t.Fatalf("got %d starts, want 1", len(fx.Start))
	}
}

func TestFairBetweenRuns(t *testing.T) {
	c := newTestCore(12)
	addPreparedRun(c, spec("a", func(s *Spec) { s.Weight = 100 }), 1000, t0)
	addPreparedRun(c, spec("b", func(s *Spec) { s.Weight = 50 }), 1000, t0)
	c.account = NewAccountant(Need{CPU: 1200}, 0)
	for _, r := range c.runs {
		r.Need = Need{CPU: 100}
	}
	started := map[sheaf.RunID]int{}
	for _, x := range effects(c, t0).Start {
		started[x.Run.ID]++
	}
	if started["a"] != 8 || started["b"] != 4 {
		t.Fatalf("weights 100 and 50: got slots %v, want 8 and 4", started)
	}
}

// TestLateRunStartsAtNextFreedSlots guards that a small run does not wait for a large one before it.
func TestLateRunStartsAtNextFreedSlots(t *testing.T) {
	c := newTestCore(0)
	c.account = NewAccountant(Need{CPU: 400}, 0)
	big := func(s *Spec) { s.Need = Need{CPU: 100} }
	addPreparedRun(c, spec("million", big), 1_000_000, t0)
	running := effects(c, t0).Start
	addPreparedRun(c, spec("ten", big), 10, t0)
	if len(running) != 4 {
		t.Fatalf("got %d starts, want 4", len(running))
	}
	exit(c, running[0])
	exit(c, running[1])
	for _, x := range effects(c, t0).Start {
		if x.Run.ID != "ten" {
			t.Errorf("got %s in a freed slot, want the small run", x.ID)
		}
	}
}

// TestPriorityCountsAtTheNextFreedSlots: a run's new spec changes its share of the capacity that becomes
// free, and ends nothing.
func TestPriorityCountsAtTheNextFreedSlots(t *testing.T) {
	c := newTestCore(0)
	c.account = NewAccountant(Need{CPU: 1200}, 0)
	withWeight := func(weight int) func(*Spec) {
		return func(s *Spec) { s.Need, s.Weight = Need{CPU: 100}, weight }
	}
	addPreparedRun(c, spec("a", withWeight(60)), 1000, t0)
	addPreparedRun(c, spec("b", withWeight(60)), 1000, t0)
	endAll := func(run sheaf.RunID) {
		for x := range c.live {
			if x.Run.ID == run && x.Phase == Running {
				exit(c, x)
			}
		}
	}
	shares := func(wantA, wantB int) {
		t.Helper()
		effects(c, t0)
		got := map[sheaf.RunID]int{}
		for x := range c.live {
			if x.Phase == Running {
				got[x.Run.ID]++
			}
		}
		if got["a"] != wantA || got["b"] != wantB {
			t.Fatalf("got slots %v, want a: %d and b: %d", got, wantA, wantB)
		}
	}
	endAll("a") // it had all before b came
	shares(6, 6)
	c.AddRun(spec("b", withWeight(180)), false)
	shares(6, 6)
	endAll("a")
	shares(3, 9)
}

// TestLargeIsNotStarved guards that small partitions stop passing a large one once it has waited long enough.
func TestLargeIsNotStarved(t *testing.T) {
	c := newTestCore(0)
	c.account = NewAccountant(Need{CPU: 400}, 0)
	addPreparedRun(c, spec("small", func(s *Spec) { s.Need = Need{CPU: 100} }), 1000, t0)
	running := effects(c, t0).Start
	addPreparedRun(c, spec("large", func(s *Spec) { s.Need = Need{CPU: 400} }), 1, t0)
	effects(c, t0)
	now := t0
	for i := 0; ; i++ {
		if i > 100 {
			t.Fatal("the large partition never began")
		}
		now = now.Add(100 * time.Millisecond)
		if len(running) == 0 {
			t.Fatal("nothing runs and the large partition does not begin")
		}
		exit(c, running[0])
		running = running[1:]
		for _, x := range effects(c, now).Start {
			if x.Run.ID == "large" {
				return
			}
			running = append(running, x)
		}
	}
}

func TestShardBytesCount(t *testing.T) {
	c := newTestCore(0)
	c.account = NewAccountant(Need{Disk: 1000}, 0)
	r := c.AddRun(spec("r", func(s *Spec) { s.Shards, s.Stages, s.Need = true, true, Need{Disk: 100} }), false)
	c.Assign(assign("r", 0, 3), t0)
	fx := effects(c, t0)
	c.Prepared(r, t0)
	if len(fx.Fetch) != 1 || fx.Fetch[0].First != 0 || fx.Fetch[0].Count != 3 {
		t.Fatalf("got fetches %+v, want shards 0 to 2", fx.Fetch)
	}
	sized := func(n int64) *sheaf.Shard {
		return &sheaf.Shard{Data: []sheaf.Datum{{Atoms: []sheaf.Atom{{Size: n}}}}}
	}
	c.Fetched(r, Shards{First: 0, Shards: []*sheaf.Shard{sized(500), sized(500), sized(5000)}})
	staged := effects(c, t0).Stage
	if len(staged) != 1 {
		t.Fatalf("got %d starts, want 1", len(staged))
	}
	c.Staged(staged[0], t0)
	effects(c, t0)
	exit(c, staged[0])
	c.Collected(effects(c, t0).Collect[0], [32]byte{})
	stored := effects(c, t0).Store
	c.Stored(stored[0])
	fx = effects(c, t0)
	if len(fx.Stage) != 1 {
		t.Fatalf("after the disk was released: got %d starts, want 1", len(fx.Stage))
	}
	if len(fx.Store) != 1 || fx.Store[0].Result.Failure != sheaf.FailDisk ||
		!strings.Contains(fx.Store[0].Result.Text.Message, "more than this node has") {
		t.Fatalf("shard larger than the node: got %+v, want a disk failure", fx.Store)
	}
}

func TestTimeoutThenKill(t *testing.T) {
	c := newTestCore(1)
	addPreparedRun(c, spec("r", func(s *Spec) { s.Timeout = time.Second }), 1, t0)
	x := effects(c, t0).Start[0]
	grace := func(*Run) time.Duration { return time.Second }
	c.Tick(t0.Add(900*time.Millisecond), grace)
	if fx := effects(c, t0); len(fx.Stop) != 0 {
		t.Fatal("stopped before its timeout")
	}
	c.Tick(t0.Add(time.Second), grace)
	if fx := effects(c, t0); len(fx.Stop) != 1 {
		t.Fatal("not stopped at its timeout")
	}
	c.Tick(t0.Add(2*time.Second), grace)
	if fx := effects(c, t0); len(fx.Stop)+len(fx.Hung) != 0 {
		t.Fatal("stopped twice")
	}
	c.Tick(t0.Add(33*time.Second), grace)
	if fx := effects(c, t0); len(fx.Hung) != 1 {
		t.Fatal("got no hung execution, want one")
	}
	x.Run.OnExit, x.Run.Ignore = []int{143}, []int{143} // on_exit covers only exits of the program itself
	c.Exited(&driverpb.Exited{Execution: x.ID, ExitCode: 143, Signal: "SIGTERM"})
	if r := effects(c, t0).Store[0].Result; r.Failure != sheaf.FailTimeout || r.Ignored ||
		r.Text.Message != "killed: over its timeout of 1s" {
		t.Fatalf("got %v: %q, want a timeout", r.Failure, r.Text.Message)
	}
}

func TestOutcomes(t *testing.T) {
	for _, tc := range []struct {
		exit *driverpb.Exited
		kind sheaf.FailureKind
		msg  string
	}{
		{&driverpb.Exited{}, sheaf.FailNone, ""},
		{&driverpb.Exited{ExitCode: 3}, sheaf.FailExit, "exit code 3"},
		{&driverpb.Exited{ExitCode: 7}, sheaf.FailExit, "exit code 7"}, // ignored by the job; the servers say so
		{&driverpb.Exited{ExitCode: 139, Signal: "SIGSEGV"}, sheaf.FailSignal, "ended by SIGSEGV (exit code 139)"},
		{&driverpb.Exited{ExitCode: 137, Signal: "SIGKILL"}, sheaf.FailSignal,
			"ended by SIGKILL (exit code 137): it may have run out of memory"},
		{&driverpb.Exited{ExitCode: 134, Signal: "SIGABRT"}, sheaf.FailExit, "ended by SIGABRT (exit code 134)"}, // on_exit names it
		{&driverpb.Exited{ExitCode: -1, Signal: "SIGKILL", OutOfMemory: true}, sheaf.FailMemory,
			"killed: over its memory limit of 128MiB (raise resources.memory)"},
		{&driverpb.Exited{ExitCode: 0, OutOfMemory: true}, sheaf.FailMemory,
			"exit code 0, but one of its processes was killed over the memory limit of 128MiB (raise resources.memory)"},
		{&driverpb.Exited{ExitCode: 2, OutOfPids: true}, sheaf.FailPids,
			"failed at its limit of 256 processes (exit code 2; raise resources.pids)"},
		{&driverpb.Exited{ExitCode: -1, NotStarted: true, Error: "no such program"}, sheaf.FailDriver,
			"could not be started: no such program"},
		{&driverpb.Exited{ExitCode: -1, Error: "lost its pipe"}, sheaf.FailDriver, "lost its pipe"},
	} {
		c := newTestCore(1)
		addPreparedRun(c, spec("r", func(s *Spec) { s.OnExit, s.Ignore = []int{7, 134}, []int{7} }), 1, t0)
		tc.exit.Execution = effects(c, t0).Start[0].ID
		c.Exited(tc.exit)
		r := effects(c, t0).Store[0].Result
		msg := ""
		if r.Text != nil {
			msg = r.Text.Message
		}
		want := sheaf.OutcomeFailed
		if tc.kind == sheaf.FailNone {
			want = sheaf.OutcomeSucceeded
		}
		if ignored := tc.exit.ExitCode == 7; r.Ignored != ignored ||
			(r.Digest != [32]byte{}) != (ignored || want == sheaf.OutcomeSucceeded) {
			t.Errorf("%v: got ignored %v, digest %x, want a digest only for successes and ignored failures", tc.exit, r.Ignored, r.Digest)
		}
		if r.Outcome != want || r.Failure != tc.kind || msg != tc.msg {
			t.Errorf("%v: got %v, %v, %q; want %v, %v, %q", tc.exit, r.Outcome, r.Failure, msg, want, tc.kind, tc.msg)
		}
	}
}

// TestDriverDiesWhileStaging: if the driver dies during staging, the execution waits until the run is
// prepared again, and can be killed meanwhile.
func TestDriverDiesWhileStaging(t *testing.T) {
	c := newTestCore(4)
	r := addPreparedRun(c, spec("r", func(s *Spec) { s.Stages = true }), 3, t0)
	staged := effects(c, t0).Stage
	c.Unprepare("mock")
	for _, x := range staged {
		c.Staged(x, t0)
	}
	fx := effects(c, t0)
	if len(fx.Start) != 0 || len(fx.Prepare) != 1 {
		t.Fatalf("without a driver: got %d starts and %d prepares, want 0 and 1", len(fx.Start), len(fx.Prepare))
	}
	c.Kill(assign("r", staged[0].Partition, 1), t0)
	if fx := effects(c, t0); len(fx.Collect) != 1 || len(fx.Stop) != 0 {
		t.Fatalf("killed while waiting: got %d collects and %d stops, want 1 and 0", len(fx.Collect), len(fx.Stop))
	}
	c.Prepared(r, t0)
	if fx := effects(c, t0); len(fx.Start) != 2 {
		t.Fatalf("got %d starts, want 2", len(fx.Start))
	}
}

// TestLostWithItsDriver: the executions of a dead driver count as lost, not as failed.
func TestLostWithItsDriver(t *testing.T) {
	c := newTestCore(2)
	addPreparedRun(c, spec("r"), 2, t0)
	running := effects(c, t0).Start
	c.Started(running[0].ID, []byte("state"))
	if !running[0].Recoverable() || running[1].Recoverable() {
		t.Fatal("want only the execution with a state to be recoverable")
	}
	c.Lost(running[1], "gone", t0.Add(3*time.Second))
	c.Lost(running[1], "gone", t0.Add(3*time.Second))
	c.Exited(&driverpb.Exited{Execution: running[1].ID}) // too late
	stored := effects(c, t0).Store
	if len(stored) != 1 || stored[0].Result.Outcome != sheaf.OutcomeLost || stored[0].Result.DurationMs != 3000 {
		t.Fatalf("got %+v, want one loss after 3s", stored)
	}
}

func TestVerdicts(t *testing.T) {
	for verdict, want := range map[wire.Verdict]string{
		wire.Verdict_VERDICT_COMMITTED:  "keep",
		wire.Verdict_VERDICT_ALREADY:    "keep",
		wire.Verdict_VERDICT_RECORDED:   "keep",
		wire.Verdict_VERDICT_SUPERSEDED: "drop",
		wire.Verdict_VERDICT_CANCELLED:  "drop",
		wire.Verdict_VERDICT_RESEND:     "send",
		wire.Verdict_VERDICT_UNKNOWN:    "",
	} {
		c := newTestCore(1)
		r := addPreparedRun(c, spec("r"), 1, t0)
		exit(c, effects(c, t0).Start[0])
		c.Stored(effects(c, t0).Store[0])
		if fx := effects(c, t0); len(fx.Send) != 1 {
			t.Fatal("a durable result is not sent")
		}
		a := &wire.Answers{Run: "r", Generation: 1, Partition: []uint32{0}, Attempt: []uint32{1}, Verdict: []byte{byte(verdict)}, Index: 9}
		c.Acked(a)
		c.Acked(a) // a replay must not count twice
		fx := effects(c, t0)
		got := ""
		switch {
		case len(fx.Keep) == 1 && len(fx.Drop)+len(fx.Send) == 0:
			got = "keep"
		case len(fx.Drop) == 1 && len(fx.Keep)+len(fx.Send) == 0:
			got = "drop"
		case len(fx.Send) == 2 && len(fx.Keep)+len(fx.Drop) == 0:
			got = "send"
		}
		if got != want {
			t.Errorf("%v: got %q, want %q", verdict, got, want)
		}
		if acked := len(r.unacked) == 0; acked != (want == "keep" || want == "drop") {
			t.Errorf("%v: got unacked = %v, want the opposite", verdict, !acked)
		}
	}
}

func TestParseID(t *testing.T) {
	for _, run := range []sheaf.RunID{"r", "a.b.c", "thumbs-1f3a"} {
		gotRun, p, a, ok := ParseID(string(sheaf.NewExecutionID(run, 17, 2)))
		if !ok || gotRun != run || p != 17 || a != 2 {
			t.Errorf("%s: got %s %d %d %v, want the same run, 17 and 2", run, gotRun, p, a, ok)
		}
	}
	for _, bad := range []string{"", "r", "r.1", ".1.2", "r.x.1", "r.1.x", "r.1.-1", "r.1.4294967296"} {
		if _, _, _, ok := ParseID(bad); ok {
			t.Errorf("%q: got an ID, want none", bad)
		}
	}
}

func TestLastLines(t *testing.T) {
	long := strings.Repeat("0123456789\n", 400)
	got := LastLines([]byte(long))
	if len(got) > MaxStderr || !strings.HasPrefix(got, "0123456789\n") || !strings.HasSuffix(long, got) {
		t.Errorf("%d bytes: got %d starting with %q, want whole lines within the limit", len(long), len(got), got[:12])
	}
	if got := LastLines([]byte("bad \xff byte")); got != "bad \uFFFD byte" {
		t.Errorf("got %q, want valid UTF-8", got)
	}
	if got := Clip(strings.Repeat("é", 1000), MaxMessage); len(got) > MaxMessage || !strings.HasSuffix(got, "é…") {
		t.Errorf("got %d bytes ending in %q, want whole runes within the limit", len(got), got[len(got)-6:])
	}
}

// BenchmarkCore is the core's own cost of one execution, from assignment to ack.
func BenchmarkCore(b *testing.B) {
	c := newTestCore(50)
	addPreparedRun(c, spec("r"), uint32(b.N), t0)
	var fx Effects
	a := &wire.Answers{Run: "r", Partition: []uint32{0}, Attempt: []uint32{1}, Verdict: []byte{byte(wire.Verdict_VERDICT_COMMITTED)}}
	b.ReportAllocs()
	for done := 0; done < b.N; {
		c.Effects(t0, &fx)
		if fx.Empty() {
			b.Fatal(fmt.Sprint("stuck at ", done))
		}
		for _, x := range fx.Start {
			exit(c, x)
		}
		for _, x := range fx.Store {
			c.Stored(x)
		}
		for _, r := range fx.Send {
			a.Partition[0] = r.Partition
			c.Acked(a)
			done++
		}
	}
}

// TestResultsAreBatched: while more of a run waits here, or earlier results are unacked, its results are
// sent at intervals. The first result and the last waiting one are sent immediately.
func TestResultsAreBatched(t *testing.T) {
	for name, x := range map[string]struct {
		answers bool
		gather  time.Duration // 0: the servers set none
		want    string
	}{
		"each is acked before the next ends":      {answers: true, want: "[1 0 0 2 2 1]"},
		"none is acked":                           {want: "[1 0 0 2 0 0]"},
		"the servers ask for larger messages":     {answers: true, gather: 2 * defaultBatchDelay, want: "[1 0 0 0 4 1]"},
		"the servers ask for more than is useful": {gather: time.Hour, want: "[1 0 0 0 0 0]"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCore(1)
			addPreparedRun(c, spec("r"), 6, t0)
			c.SetBatchDelay(x.gather)
			now := t0
			running := effects(c, now).Start[0]
			var sent []int
			for running != nil {
				exit(c, running)
				fx := effects(c, now)
				ended := fx.Store[0]
				running = nil
				if len(fx.Start) > 0 {
					running = fx.Start[0]
				}
				n := 0
				record := func(list []*Result) {
					n += len(list)
					for _, r := range list {
						if x.answers {
							c.Acked(&wire.Answers{Run: "r", Partition: []uint32{r.Partition}, Attempt: []uint32{r.Attempt},
								Verdict: []byte{byte(wire.Verdict_VERDICT_COMMITTED)}})
						}
					}
				}
				record(fx.Send)
				c.Stored(ended)
				record(effects(c, now).Send)
				sent = append(sent, n)
				now = now.Add(defaultBatchDelay * 2 / 5)
			}
			if got := fmt.Sprint(sent); got != x.want {
				t.Errorf("got batches %v, want %s", got, x.want)
			}
			c.Tick(now.Add(maxBatchDelay), func(*Run) time.Duration { return 0 })
			last := 0
			if x.want[len(x.want)-2] == '0' {
				last = 1
			}
			if got := len(effects(c, now.Add(maxBatchDelay)).Send); min(got, 1) != last {
				t.Errorf("got %d results in the last batch, want all that are left", got)
			}
		})
	}
}

// TestReportsAreSentWithResults: reports of running executions go in the same packet as results, or alone if there
// are none.
func TestReportsAreSentWithResults(t *testing.T) {
	c := newTestCore(2)
	addPreparedRun(c, spec("r"), 6, t0)
	tickAt := func(d time.Duration) (fx *Effects) {
		c.Tick(t0.Add(d), func(*Run) time.Duration { return 0 })
		return effects(c, t0.Add(d))
	}
	fx := tickAt(0)
	first := fx.Start[0]
	if n := len(tickAt(reportAge - 1).Reports); n != 0 {
		t.Errorf("got %d reports of young executions, want none", n)
	}
	if n := len(tickAt(reportAge + defaultBatchDelay).Reports); n != 2 {
		t.Errorf("got %d reports, want 2", n)
	}
	exit(c, first)
	fx = tickAt(2 * time.Second)
	if len(fx.Start) != 1 {
		t.Fatalf("got %d starts, want 1", len(fx.Start))
	}
	c.Stored(fx.Store[0])
	if fx := effects(c, t0.Add(2*time.Second+reportAge)); len(fx.Send) != 1 || len(fx.Reports) != 1 {
		t.Errorf("got %d results and %d reports, want one of each", len(fx.Send), len(fx.Reports))
	}
}

// TestWelcomeSendsOnce: results that waited when the stream broke are sent once on the next stream.
func TestWelcomeSendsOnce(t *testing.T) {
	c := newTestCore(1)
	addPreparedRun(c, spec("r"), 9, t0)
	fx := effects(c, t0)
	exit(c, fx.Start[0])
	fx = effects(c, t0) // the next begins
	next := fx.Start[0]
	c.Stored(fx.Store[0])
	exit(c, next)
	c.Stored(effects(c, t0).Store[0])
	c.Hello()
	c.Welcome(&wire.Welcome{LeaseMs: 60_000}, t0)
	if n := len(effects(c, t0).Send) + len(effects(c, t0.Add(defaultBatchDelay)).Send); n != 2 {
		t.Errorf("got %d results, want 2", n)
	}
}
