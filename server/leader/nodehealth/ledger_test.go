package nodehealth_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/leader/nodehealth"
	"github.com/sheaf-run/agent/sheaf"
)

var t0 = time.Unix(1_000_000, 0)

// script runs steps on a ledger, one per line:
//
//	ok RUN NODE N        N partitions of RUN are committed on NODE
//	ok RUN NODE @P       partition P is committed on NODE
//	fail RUN NODE P KIND partition P fails there
//	lost NODE
//	over RUN
//	wait DURATION
type script struct {
	t   *testing.T
	l   *nodehealth.Ledger
	now time.Time
}

var kinds = map[string]sheaf.FailureKind{
	"exit": sheaf.FailExit, "memory": sheaf.FailMemory, "stage": sheaf.FailStage, "driver": sheaf.FailDriver, "prepare": sheaf.FailPrepare,
}

func (s *script) run(steps string) {
	for line := range strings.Lines(steps) {
		var op, run, arg string
		var n uint32
		f := strings.Fields(line)
		if len(f) == 0 {
			continue
		}
		op = f[0]
		var node sheaf.NodeID
		if len(f) > 1 {
			run = f[1]
		}
		if len(f) > 2 {
			node = sheaf.NodeID(f[2])
		}
		if len(f) > 3 {
			arg = f[3]
			if _, err := fmt.Sscan(strings.TrimPrefix(arg, "@"), &n); err != nil {
				s.t.Fatalf("%s: %v", line, err)
			}
		}
		switch op {
		case "ok":
			if strings.HasPrefix(arg, "@") {
				s.l.Succeeded(sheaf.RunID(run), node, 1, s.now)
				if s.l.HasPending(sheaf.RunID(run)) {
					s.l.PartitionSucceeded(sheaf.RunID(run), n, node, s.now)
				}
				continue
			}
			s.l.Succeeded(sheaf.RunID(run), node, int(n), s.now)
		case "fail":
			kind, known := kinds[f[4]]
			if !known {
				s.t.Fatalf("no kind %q", f[4])
			}
			s.l.Failed(sheaf.RunID(run), n, node, kind, s.now)
		case "lost":
			s.l.Lost(sheaf.NodeID(run), s.now)
		case "over":
			s.l.Forget(sheaf.RunID(run))
		case "wait":
			d, err := time.ParseDuration(run)
			if err != nil {
				s.t.Fatal(err)
			}
			s.now = s.now.Add(d)
		default:
			s.t.Fatalf("no step %q", op)
		}
	}
}

// avoided lists the outliers, each with its failure rate in percent, rounded to tens.
func (s *script) avoided() string {
	var list []string
	found := s.l.Avoided(s.now)
	for _, id := range []sheaf.NodeID{"a", "b", "c", "d"} {
		if r, ok := found[id]; ok {
			list = append(list, fmt.Sprintf("%s %.0f", id, 10*float64(int(10*r.FailureRate+0.5))))
		}
	}
	return strings.Join(list, ", ")
}

// fails returns steps for n failures on a node, of different partitions starting with first.
func fails(run, node string, first, n int, kind string) (steps string) {
	for i := range n {
		steps += fmt.Sprintf("fail %s %s %d %s\n", run, node, first+i, kind)
	}
	return steps
}

// succeed returns steps that commit n partitions one by one.
func succeed(run, node string, first, n int) (steps string) {
	for i := range n {
		steps += fmt.Sprintf("ok %s %s @%d\n", run, node, first+i)
	}
	return steps
}

const allHealthy = "ok r a 20\nok r b 20\nok r c 20\nok r d 20\n"

func TestOutliers(t *testing.T) {
	for _, c := range []struct{ name, steps, want string }{
		{"nobody at first", "", ""},
		{"nobody where all goes well", allHealthy, ""},
		{"a node that cannot stage", allHealthy + fails("r", "a", 0, 30, "stage"), "a 60"},
		{"one that does nothing else", "ok r b 20\nok r c 20\nok r d 20\n" + fails("r", "a", 0, 30, "driver"), "a 100"},
		{"two or three failures are chance", allHealthy + fails("r", "a", 0, 2, "stage"), ""},
		{"a tenth is not", "ok r a 60\n" + allHealthy + fails("r", "a", 0, 9, "driver"), "a 10"},
		{"exit codes where the same succeeds elsewhere", allHealthy + fails("r", "a", 0, 12, "exit") + succeed("r", "b", 0, 12), "a 40"},
		{"exit codes where it succeeds there too", allHealthy + fails("r", "a", 0, 12, "exit") + succeed("r", "a", 0, 12), ""},
		{"exit codes of which nothing is known", allHealthy + fails("r", "a", 0, 200, "exit"), ""},
		{"exit codes of a run that has ended", allHealthy + fails("r", "a", 0, 12, "memory") + "over r\n" + succeed("r", "b", 0, 12), ""},
		{"a run that fails everywhere",
			fails("x", "a", 0, 50, "stage") + fails("x", "b", 50, 50, "stage") + fails("x", "c", 100, 50, "stage"), ""},
		{"a run that was on one node alone", allHealthy + fails("x", "a", 0, 50, "driver"), ""},
		{"four such runs",
			allHealthy + fails("v", "a", 0, 9, "driver") + fails("w", "a", 0, 9, "driver") + fails("x", "a", 0, 9, "driver") +
				fails("y", "a", 0, 9, "driver"), "a 20"},
		{"a run that turns out to do well elsewhere", allHealthy + fails("x", "a", 0, 50, "driver") + "ok x b 1\n", "a 70"},
		{"and before that on the same node alone", allHealthy + fails("x", "a", 0, 50, "driver") + "ok x a 1\n", ""},
		{"a task that fails by chance, everywhere", allHealthy + fails("r", "a", 0, 6, "exit") + fails("r", "b", 6, 5, "exit") +
			fails("r", "c", 11, 7, "exit") + fails("r", "d", 18, 6, "exit") +
			succeed("r", "d", 0, 18) + succeed("r", "a", 18, 6), ""},
		{"one of two nodes", "ok r b 20\n" + fails("r", "a", 0, 20, "stage"), "a 100"},
		{"a node that is alone", "ok r a 5\n" + fails("r", "a", 0, 20, "stage"), ""},
		{"not most nodes",
			"ok r d 20\n" + fails("r", "a", 0, 20, "stage") + fails("r", "b", 0, 20, "stage") + fails("r", "c", 0, 20, "stage"), ""},
		{"half of them at most", "ok r c 20\nok r d 20\n" + fails("r", "a", 0, 20, "stage") + fails("r", "b", 0, 20, "stage"),
			"a 100, b 100"},
		{"a restart", allHealthy + "lost a\n", ""},
		{"three restarts in a row", allHealthy + "lost a\nlost a\nlost a\n", "a 20"},
		{"restarts that are hours apart", allHealthy + "lost a\nwait 2h\nlost a\nwait 2h\nlost a\n", ""},
		{"it decays", allHealthy + fails("r", "a", 0, 30, "stage") + "wait 30m\n", ""},
		{"but not in a minute", allHealthy + fails("r", "a", 0, 30, "stage") + "wait 1m\n", "a 60"},
		{"and is outweighed", allHealthy + fails("r", "a", 0, 30, "stage") + "ok r a 5000\n", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := script{t, nodehealth.New(), t0}
			s.run(c.steps)
			if got := s.avoided(); got != c.want {
				t.Errorf("got outliers %q, want %q", got, c.want)
			}
		})
	}
}

// TestHysteresis: a node near the limits does not flap.
func TestHysteresis(t *testing.T) {
	s := script{t, nodehealth.New(), t0}
	s.run(allHealthy + fails("r", "a", 0, 4, "stage"))
	if s.avoided() == "" {
		t.Fatal("got no outlier, want a")
	}
	changes, previous := 0, true
	for range 120 {
		s.run("wait 15s\nok r a 1\nok r b 1\nok r c 1\nok r d 1\n")
		if current := s.avoided() != ""; current != previous {
			previous = current
			changes++
		}
	}
	if previous || changes != 1 {
		t.Errorf("got %d changes and outlier %t, want 1 and false", changes, previous)
	}
}

func TestReason(t *testing.T) {
	for _, c := range []struct{ steps, want string }{
		{fails("r", "a", 0, 30, "stage"),
			"of about 50 recent executions there, 30 failed through its fault, against 0 % on most nodes; " +
				"the last time, inputs could not be staged there"},
		{fails("r", "a", 0, 12, "exit") + succeed("r", "b", 0, 12),
			"12 failed through its fault, against 0 % on most nodes; " +
				"the last time, a task that failed there (exit) succeeded elsewhere"},
		{"lost a\nlost a\n", "it was lost, or came back without its executions"},
	} {
		s := script{t, nodehealth.New(), t0}
		s.run(allHealthy + c.steps)
		if got := s.l.Avoided(s.now)["a"].Reason; !strings.HasSuffix(got, c.want) {
			t.Errorf("got %q, want suffix %q", got, c.want)
		}
	}
}

// TestCooldownStartsAtLastFailure: a node on which most executions fail gets a cooldown, starting at its last failure.
func TestCooldownStartsAtLastFailure(t *testing.T) {
	s := script{t, nodehealth.New(), t0}
	s.run(allHealthy + fails("r", "a", 0, 40, "stage") + "wait 3s\nfail r a 41 stage\nwait 1s\n")
	if got := s.l.Avoided(s.now)["a"].Until.Sub(t0); got != 3*time.Second+nodehealth.Cooldown {
		t.Errorf("got a cooldown until %v, want one from the last failure at 3s", got)
	}
	s = script{t, nodehealth.New(), t0}
	s.run("ok r a 60\n" + allHealthy + fails("r", "a", 0, 9, "driver"))
	if r := s.l.Avoided(s.now)["a"]; r.FailureRate == 0 || !r.Until.IsZero() {
		t.Errorf("low failure rate: got %+v, want an outlier without a cooldown", r)
	}
}

// TestMemoryIsBounded: the memory stays limited, however much ends and fails.
func TestMemoryIsBounded(t *testing.T) {
	s := script{t, nodehealth.New(), t0}
	s.run(allHealthy)
	for p := range uint32(200_000) {
		s.l.Failed("r", p, "a", sheaf.FailExit, s.now)
	}
	for p := range uint32(200_000) {
		s.l.PartitionSucceeded("r", p, "b", s.now)
	}
	if r := s.l.Avoided(s.now)["a"]; r.Failed > 300 || r.Failed < 200 || s.l.HasPending("r") {
		t.Errorf("got %+v and pending %t, want 200 to 300 failures and false", r, s.l.HasPending("r"))
	}
}

// BenchmarkAvoided checks a thousand nodes. A tenth of them fail.
func BenchmarkAvoided(b *testing.B) {
	l := nodehealth.New()
	for i := range 1000 {
		id := sheaf.NodeID(fmt.Sprintf("n%04d", i))
		l.Succeeded("r", id, 100, t0)
		if i%10 == 0 {
			for p := range uint32(20) {
				l.Failed("r", p, id, sheaf.FailStage, t0)
			}
		}
	}
	now := t0
	b.ReportAllocs()
	for b.Loop() {
		now = now.Add(time.Second)
		if len(l.Avoided(now)) != 100 {
			b.Fatalf("got %d outliers, want 100", len(l.Avoided(now)))
		}
	}
}
