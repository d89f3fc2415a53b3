package buckets

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

// faultHistory injects the faults of a seed.
type faultHistory struct {
	*site
	random *rand.Rand
	nodes  []*harness.Transient
}

// TestDirectHistories kills and freezes nodes, holders, the leader and the command, while the service loses replies.
func TestDirectHistories(t *testing.T) {
	t.Parallel()
	for seed := range uint64(harness.Scale(1, 12)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &faultHistory{site: newSite(t, 3, ""), random: seeded.Rand(seed, uint64(len(t.Name())))}
			h.nodes = []*harness.Transient{h.addNode(), h.addNode()}
			h.loseReplies(seed)
			h.publish()
			h.runCommand()
			h.setInterceptor(nil)
			for _, run := range h.cluster.Runs() {
				h.run(0, fmt.Sprintf("agent job stop %[1]s; agent job wait %[1]s; agent job delete %[1]s", run.ID))
			}
			h.awaitNoLeftovers()
		})
	}
}

// loseReplies has the service carry out one in ten writes without a reply, and delays the others so that faults hit them.
func (h *faultHistory) loseReplies(seed uint64) {
	var mu sync.Mutex
	random, forwarder := seeded.Rand(seed, 0), h.Forwarder()
	h.setInterceptor(func(_ http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		isLost := r.Method != http.MethodGet && random.IntN(10) == 0
		mu.Unlock()
		if r.ContentLength >= objectBytes {
			time.Sleep(200 * time.Millisecond)
		}
		if isLost {
			forwarder.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		return false
	})
}

// strike injects each kind of fault once, in a random order, each after the pool has sent a further output.
func (h *faultHistory) strike(isOver func() bool, more ...func()) {
	freeze := func(p *harness.Process) {
		_ = syscall.Kill(p.PID(), syscall.SIGSTOP) // it may have exited
		time.Sleep(time.Duration(2000+h.random.IntN(4000)) * time.Millisecond)
		_ = syscall.Kill(p.PID(), syscall.SIGCONT)
	}
	restart := func(a *harness.Agent) {
		a.Kill()
		a.Start()
	}
	holder := func() *harness.Agent { return h.cluster.Clients[h.random.IntN(2)] }
	faults := append(more,
		func() { h.nodes[0].Kill(); h.nodes[0] = h.addNode() },
		func() { freeze(h.nodes[1].Process); h.nodes = append(h.nodes, h.addNode()) }, // it leaves if it was declared lost
		func() { restart(holder()) }, func() { freeze(holder().Process()) },
		func() { restart(h.cluster.Leader()) }, func() { freeze(h.cluster.Leader().Process()) })
	for _, i := range h.random.Perm(len(faults)) {
		before := h.byPool.Load()
		harness.WaitFor(h.t, "the pool sends an output", func() bool { return h.byPool.Load() >= before+objectBytes || isOver() })
		faults[i]()
	}
}

const historyItems = 60

func (h *faultHistory) publish() {
	h.cluster.Submit("published", h.publishing(historyItems, "sleep 0.5", ""))
	h.strike(func() bool {
		s, err := h.cluster.Summary("published")
		return err == nil && s.Partitions.Succeeded == historyItems
	})
	h.cluster.WaitSuccess("published")
	h.wantPublished("published")
}

// runCommand repeats a command until it succeeds. Each task prints the line that fills its output, and -resume repeats the stdout of the
// attempts that it has recorded.
func (h *faultHistory) runCommand() {
	command := fmt.Sprintf("exec agent run -on cluster -direct -resume -sweep i=1..%d -o s3://lake/out -- "+
		"'sleep 0.5; %s > {out}; : {i}; head -n 1 {out}'", historyItems, fill)
	var p *process
	var hasEnded *atomic.Bool
	start := func() {
		own, ended := h.start(command), new(atomic.Bool)
		p, hasEnded = own, ended
		go func() {
			_ = own.Wait() // its state has the code
			ended.Store(true)
		}()
	}
	start()
	h.strike(func() bool { return hasEnded.Load() }, func() {
		_ = p.Process.Kill() // it may have exited
		harness.WaitFor(h.t, "the command has ended", hasEnded.Load)
		h.wantWhole()
		start()
	})
	harness.WaitFor(h.t, "the command has ended", hasEnded.Load)
	if p.ProcessState.ExitCode() != 0 {
		h.t.Logf("the command has failed:\n%s", &p.stderr)
	}
	printed := slices.Sorted(strings.Lines(h.run(0, command).stdout.String()))
	if got := h.wantWhole(); len(got) != historyItems || !slices.Equal(got, printed) {
		h.t.Errorf("got the objects of %q, want those of %q", got, printed)
	}
}

// wantWhole checks that each visible output of the command is whole, and returns their executions.
func (h *faultHistory) wantWhole() (executions []string) {
	for name, content := range h.Objects(h.t, "lake/out/") {
		line := content[:strings.IndexByte(content, '\n')+1]
		if name == "results.csv" {
			continue
		} else if !isFill(content, line) {
			h.t.Errorf("%s: got %d bytes that begin with %.40q, want a whole output", name, len(content), content)
		}
		executions = append(executions, line)
	}
	slices.Sort(executions)
	return executions
}
