package execution

import (
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// These are rules of the protocol that the servers trust clients to keep.

func attempt(x *wire.Executions, n uint32) *wire.Executions {
	x.Attempt[0] = n
	return x
}

func verdictFor(x *Execution, v wire.Verdict) *wire.Answers {
	return &wire.Answers{Run: string(x.Run.ID), Generation: 1, Partition: []uint32{x.Partition}, Attempt: []uint32{x.Attempt},
		Verdict: []byte{byte(v)}, Index: 9}
}

// TestOneAttemptAtATime: while an attempt is running, no other attempt at the same partition begins, and
// those queued behind it do.
func TestOneAttemptAtATime(t *testing.T) {
	for name, shards := range map[string]bool{"without shards": false, "with shards": true} {
		t.Run(name, func(t *testing.T) {
			c := newTestCore(10)
			r := addPreparedRun(c, spec("r"), 2, t0)
			first := effects(c, t0).Start
			if len(first) != 2 {
				t.Fatalf("got %d starts, want 2", len(first))
			}
			c.Kill(assign("r", 0, 2), t0)
			r.Shards = shards
			c.Assign(attempt(assign("r", 0, 4), 2), t0)
			if shards {
				f := effects(c, t0).Fetch[0]
				c.Fetched(r, Shards{First: f.First, Shards: make([]*sheaf.Shard, f.Count)})
				for i := range r.window {
					r.window[i].shard = &sheaf.Shard{}
				}
			}
			started := map[uint32]uint32{}
			for _, x := range effects(c, t0).Start {
				started[x.Partition] = x.Attempt
			}
			if len(started) != 2 || started[2] != 2 || started[3] != 2 {
				t.Fatalf("got starts %v while 0 and 1 run, want 2 and 3", started)
			}
			if w := c.Waiting(); w != 2 {
				t.Fatalf("got %d waiting, want 2", w)
			}
			exit(c, first[1])
			if fx := effects(c, t0); len(fx.Start) != 0 {
				t.Fatal("the next attempt began before the end of the first was durable")
			}
			c.Stored(first[1])
			if s := effects(c, t0).Start; len(s) != 1 || s[0].Partition != 1 || s[0].Attempt != 2 {
				t.Fatalf("got starts %v, want attempt 2 at partition 1", s)
			}
			if q := c.Retract("r", 1, 10); len(q.First) != 1 || q.First[0] != 0 || q.Count[0] != 1 {
				t.Fatalf("got retracted %v, want partition 0", q)
			}
		})
	}
}

// TestKillKeepsPossiblyCommittedOutput guards that a kill does not delete an output that may be committed. A
// committed partition is no longer valid to execute, so a kill can name it while its verdict is still on the
// way.
func TestKillKeepsPossiblyCommittedOutput(t *testing.T) {
	c := newTestCore(1)
	addPreparedRun(c, spec("r"), 1, t0)
	x := effects(c, t0).Start[0]
	exit(c, x)
	effects(c, t0)
	c.Stored(x)
	effects(c, t0)
	c.Kill(assign("r", 0, 1), t0)
	if fx := effects(c, t0); len(fx.Drop) != 0 {
		t.Fatal("a result that was sent is dropped before its verdict")
	}
	c.Acked(verdictFor(x, wire.Verdict_VERDICT_COMMITTED))
	if fx := effects(c, t0); len(fx.Keep) != 1 || len(fx.Drop) != 0 {
		t.Fatalf("got %d kept and %d dropped, want 1 and 0", len(fx.Keep), len(fx.Drop))
	}
}

// TestKilledIsNeverSent: an execution that is killed before its record is durable sends no result.
func TestKilledIsNeverSent(t *testing.T) {
	c := newTestCore(1)
	addPreparedRun(c, spec("r"), 1, t0)
	x := effects(c, t0).Start[0]
	exit(c, x)
	effects(c, t0)
	c.Kill(assign("r", 0, 1), t0)
	c.Stored(x)
	if fx := effects(c, t0); len(fx.Send) != 0 || len(fx.Drop) != 1 {
		t.Fatalf("got %d sent and %d dropped, want 0 and 1", len(fx.Send), len(fx.Drop))
	}
}

// TestIgnoredFailure: an exit code that the job ignores is a failure with an output. The servers decide
// whether it counts as succeeded.
func TestIgnoredFailure(t *testing.T) {
	for verdict, kept := range map[wire.Verdict]bool{
		wire.Verdict_VERDICT_COMMITTED: true, wire.Verdict_VERDICT_ALREADY: true,
		wire.Verdict_VERDICT_RECORDED: false, wire.Verdict_VERDICT_SUPERSEDED: false,
	} {
		c := newTestCore(1)
		addPreparedRun(c, spec("r", func(s *Spec) { s.Stages, s.Ignore = true, []int{7} }), 1, t0)
		x := effects(c, t0).Stage[0]
		c.Staged(x, t0)
		effects(c, t0)
		c.Exited(&driverpb.Exited{Execution: x.ID, ExitCode: 7})
		if h := effects(c, t0).Collect; len(h) != 1 || !h[0].Result.KeepsOutput() {
			t.Fatal("its output is not collected")
		}
		c.Collected(x, [32]byte{1})
		effects(c, t0)
		c.Stored(x)
		s := effects(c, t0).Send
		if len(s) != 1 || s[0].Outcome != sheaf.OutcomeFailed || s[0].Failure != sheaf.FailExit || s[0].ExitCode != 7 ||
			s[0].Digest != [32]byte{1} {
			t.Fatalf("got %+v, want exit code 7 with a digest", s)
		}
		c.Acked(verdictFor(x, verdict))
		if fx := effects(c, t0); (len(fx.Keep) == 1) != kept || (len(fx.Drop) == 1) == kept {
			t.Errorf("%v: got %d kept and %d dropped, want the opposite", verdict, len(fx.Keep), len(fx.Drop))
		}
	}
}

func TestIgnoredFailureWithoutCollect(t *testing.T) {
	c := newTestCore(1)
	addPreparedRun(c, spec("r", func(s *Spec) { s.Stages, s.Ignore = true, []int{7} }), 1, t0)
	x := effects(c, t0).Stage[0]
	c.Staged(x, t0)
	effects(c, t0)
	c.Exited(&driverpb.Exited{Execution: x.ID, ExitCode: 7})
	effects(c, t0)
	c.CollectFailed(x, sheaf.FailOutput, "not a file")
	if r := effects(c, t0).Store[0].Result; r.Failure != sheaf.FailOutput || r.KeepsOutput() || r.Digest != [32]byte{} {
		t.Fatalf("got %+v, want an output failure without a digest", r)
	}
}

// TestSealSendsNoResult: a successful split or merge sends no result, so that none can arrive before its
// seal.
func TestSealSendsNoResult(t *testing.T) {
	for _, kind := range []wire.Kind{wire.Kind_KIND_SPLIT, wire.Kind_KIND_MERGE} {
		c := newTestCore(1)
		c.AddRun(spec("r"), false)
		x := assign("r", 0, 1)
		x.Kind = kind
		c.Assign(x, t0)
		e := effects(c, t0).StartBuiltin[0]
		if l := c.Hello(); len(l.Executing) != 1 || len(l.Finished) != 0 {
			t.Fatalf("%v: got listing %+v, want one executing", kind, l)
		}
		c.BuiltinSealed(e)
		c.Welcome(&wire.Welcome{LeaseMs: 1000}, t0)
		if fx := effects(c, t0); len(fx.Send) != 0 {
			t.Errorf("%v: got a result, want none", kind)
		}
		if l := c.Hello(); len(l.Executing)+len(l.Finished)+len(l.Queued) != 0 {
			t.Errorf("%v: got listing %+v after the seal, want none", kind, l)
		}
	}
}

// TestOrphans: the client queries an output without a record, does not list it, and deletes it only after a verdict, not after a kill.
func TestOrphans(t *testing.T) {
	for verdict, want := range map[wire.Verdict]string{
		wire.Verdict_VERDICT_ALREADY: "keep", wire.Verdict_VERDICT_RECORDED: "drop", wire.Verdict_VERDICT_SUPERSEDED: "drop",
		wire.Verdict_VERDICT_CANCELLED: "drop", wire.Verdict_VERDICT_RESEND: "send", wire.Verdict_VERDICT_UNKNOWN: "",
	} {
		c := New(NewAccountant(Need{}, 1))
		r := c.AddRun(Spec{ID: "r"}, false)
		c.AdoptResult(&Result{Run: r, Partition: 3, Attempt: 2, Outcome: sheaf.OutcomeLost, Orphan: true})
		if l := c.Hello(); len(l.Executing)+len(l.Finished)+len(l.Queued) != 0 {
			t.Fatalf("got listing %+v, want none", l)
		}
		c.Welcome(&wire.Welcome{LeaseMs: 1000, Kill: []*wire.Executions{attempt(assign("r", 3, 1), 2)}}, t0)
		if fx := effects(c, t0); len(fx.Send) != 1 || len(fx.Drop) != 0 {
			t.Fatalf("got %d sent and %d dropped, want 1 and 0", len(fx.Send), len(fx.Drop))
		}
		c.Acked(&wire.Answers{Run: "r", Partition: []uint32{3}, Attempt: []uint32{2}, Verdict: []byte{byte(verdict)}})
		fx := effects(c, t0)
		got := map[bool]string{len(fx.Keep) == 1: "keep", len(fx.Drop) == 1: "drop", len(fx.Send) == 1: "send"}[true]
		if got != want {
			t.Errorf("%v: got %q, want %q", verdict, got, want)
		}
	}
}

// TestPreparedAgainAfterWelcome: the report that a run cannot be prepared may have been lost. Partitions that
// the servers leave queued must not wait forever.
func TestPreparedAgainAfterWelcome(t *testing.T) {
	c := newTestCore(1)
	r := c.AddRun(spec("r"), false)
	c.Assign(assign("r", 0, 1), t0)
	effects(c, t0)
	c.PrepareFailed(r)
	if fx := effects(c, t0); len(fx.Prepare) != 0 {
		t.Fatal("prepared again immediately")
	}
	c.Hello()
	c.Welcome(&wire.Welcome{LeaseMs: 1000}, t0)
	if fx := effects(c, t0); len(fx.Prepare) != 1 {
		t.Fatal("not prepared again for the next stream")
	}
}

// TestRunEndsWhileDriverDies: a run that ends while it is being prepared is forgotten when the driver's
// process dies.
func TestRunEndsWhileDriverDies(t *testing.T) {
	c := newTestCore(1)
	c.AddRun(spec("r"), false)
	c.Assign(assign("r", 0, 1), t0)
	effects(c, t0)
	c.RunEnd("r", false, t0)
	c.Unprepare("mock")
	if fx := effects(c, t0); len(fx.Forget) != 1 || c.Run("r") != nil {
		t.Fatal("the run was not forgotten")
	}
}
