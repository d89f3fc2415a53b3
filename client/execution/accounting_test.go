package execution

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
)

// TestExactAccounting plays a client against a model of its assignments. Under random assignments,
// retractions, kills, exits, acks and listings, each attempt is in one place, begins at most once, and is
// sent until it is acked.
func TestExactAccounting(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newTestCore(5)
		one := func(s *Spec) { s.Need = Need{CPU: 1} }
		r := c.AddRun(spec("r", one), false)
		assigned, dropped, started := map[uint32]bool{}, map[uint32]bool{}, map[uint32]bool{}
		acked := map[uint32]bool{}
		var running, storing []*Execution
		var sent []*Result
		next := uint32(0)
		now := t0
		drain := func() {
			for {
				fx := effects(c, now)
				if fx.Empty() {
					return
				}
				for range fx.Forget { // the leader describes it again before it assigns more
					r = c.AddRun(spec("r", one), false)
				}
				for range fx.Prepare {
					c.Prepared(r, now)
				}
				for _, x := range fx.Start {
					if started[x.Partition] || dropped[x.Partition] {
						t.Fatalf("partition %d started twice, or after it was retracted", x.Partition)
					}
					started[x.Partition] = true
					running = append(running, x)
				}
				for _, x := range fx.Stop {
					c.Exited(&driverpb.Exited{Execution: x.ID, ExitCode: -1, Signal: "SIGTERM"})
				}
				storing = append(storing, fx.Store...)
				sent = append(sent, fx.Send...)
			}
		}
		each := func(x *wire.Executions, f func(p uint32)) {
			for i := range x.First {
				for k := range x.Count[i] {
					f(x.First[i] + k)
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"assign": func(t *rapid.T) {
				n := rapid.Uint32Range(1, 12).Draw(t, "count")
				c.Assign(assign("r", next, n), now)
				for i := range n {
					assigned[next+i] = true
				}
				next += n
			},
			"assign again": func(t *rapid.T) {
				if next > 0 {
					p := rapid.Uint32Range(0, next-1).Draw(t, "partition")
					if assigned[p] && !dropped[p] && !acked[p] && started[p] {
						c.Assign(assign("r", p, 1), now)
					}
				}
			},
			"retract": func(t *rapid.T) {
				each(c.Retract("r", 1, rapid.Uint32Range(0, 8).Draw(t, "limit")), func(p uint32) {
					if started[p] {
						return // the assignment came twice
					}
					if dropped[p] || !assigned[p] {
						t.Fatalf("partition %d was retracted twice, or never assigned", p)
					}
					dropped[p] = true
				})
			},
			"kill": func(t *rapid.T) {
				x := assign("r", rapid.Uint32Range(0, next).Draw(t, "first"), rapid.Uint32Range(1, 4).Draw(t, "count"))
				c.Kill(x, now)
				each(x, func(p uint32) { dropped[p] = dropped[p] || assigned[p] })
			},
			"exit": func(t *rapid.T) {
				if len(running) > 0 {
					exit(c, running[0])
					running = running[1:]
				}
			},
			"stored": func(t *rapid.T) {
				for _, x := range storing {
					c.Stored(x)
				}
				storing = nil
			},
			"ack": func(t *rapid.T) {
				for _, res := range sent {
					if res.Unwanted {
						t.Fatalf("result of killed partition %d was sent", res.Partition)
					}
					acked[res.Partition] = true
					c.Acked(&wire.Answers{Run: "r", Partition: []uint32{res.Partition}, Attempt: []uint32{1},
						Verdict: []byte{byte(wire.Verdict_VERDICT_COMMITTED)}})
				}
				sent = nil
			},
			"reconnect": func(t *rapid.T) {
				l := c.Hello()
				listed := map[uint32]string{}
				for kindName, xs := range map[string][]*wire.Executions{"queued": l.Queued, "executing": l.Executing,
					"finished": l.Finished} {
					for _, x := range xs {
						each(x, func(p uint32) {
							if previous := listed[p]; previous != "" && !(started[p] && (previous == "queued" || kindName == "queued")) {
								t.Fatalf("partition %d is listed as %s and %s", p, previous, kindName)
							}
							listed[p] = kindName
						})
					}
				}
				for p := range assigned {
					if want := !dropped[p] && !acked[p]; want && listed[p] == "" {
						t.Fatalf("partition %d is assigned, unacked and not listed", p)
					}
				}
				sent = nil
				c.Welcome(&wire.Welcome{LeaseMs: 60_000}, now)
			},
			"": func(t *rapid.T) {
				drain()
				if c.account.reservations > 5 {
					t.Fatalf("got %d reservations, want at most 5", c.account.reservations)
				}
				if len(c.live) == 0 && c.account.reservations != 0 {
					t.Fatalf("got %d reservations without live executions, want none", c.account.reservations)
				}
			},
		})
	})
}
