package leader

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/notify"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// tickInterval is the interval of the job with a schedule.
const tickInterval = 10 * time.Minute

// standingSim runs the loops for standing jobs on a state machine, and plays the node, the receiver and the user. Job "down"
// follows the results of "up", "watch" polls a directory, and "tick" has a schedule.
type standingSim struct {
	wire.NodesClient
	mu sync.Mutex // guards the fields below
	memoryLog

	t     *testing.T
	rand  *rand.Rand
	store *state.Store
	term  *Term
	stop  func()
	steps []string

	files        int // version of the directory
	unreadable   bool
	receiverDown bool
	content      map[sheaf.RunID]string // of the results of up
	lost         map[sheaf.RunID]bool

	runs      map[sheaf.RunID]*state.Run       // as the log had them last
	skips     map[string][]state.SkippedStart  // all records ever, by job
	queued    map[string][]*state.Notification // by job
	delivered map[string][]*state.Notification
}

// Apply applies an entry, and records what the state keeps only for a while.
func (w *standingSim) Apply(ctx context.Context, command []byte) (any, uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	reply, index, err := w.memoryLog.Apply(ctx, command)
	snap := w.store.Snapshot()
	for x := range snap.AllStanding() {
		for _, k := range x.Skipped {
			if !slices.Contains(w.skips[x.Name], k) {
				w.skips[x.Name] = append(w.skips[x.Name], k)
			}
		}
	}
	for _, name := range []string{"up", "down", "watch", "tick"} {
		for r := range snap.RunsOfJob("default", name) {
			w.runs[r.ID] = r
		}
	}
	for n := range snap.Notifications() {
		if all := w.queued[n.Job]; len(all) == 0 || all[len(all)-1].Number < n.Number {
			w.queued[n.Job] = append(all, n)
		}
	}
	return reply, index, err
}

// Survey plays the node.
func (w *standingSim) Survey(_ context.Context, req *wire.SurveyRequest, _ ...grpc.CallOption) (*wire.SurveyReply, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	digest := fmt.Sprint(w.files)
	switch {
	case len(req.Reads) > 0 && w.lost[sheaf.RunID(req.Reads[0])]:
		return nil, errors.New("the result is lost")
	case len(req.Reads) > 0:
		digest = w.content[sheaf.RunID(req.Reads[0])]
	case w.unreadable:
		return nil, errors.New("permission denied")
	}
	return &wire.SurveyReply{Digest: [][]byte{[]byte(digest)}, Matched: []uint64{1}}, nil
}

// post plays the receiver.
func (w *standingSim) post(_ context.Context, n *state.Notification) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.receiverDown {
		return &notify.StatusError{Status: 503}
	}
	w.delivered[n.Job] = append(w.delivered[n.Job], n)
	return nil
}

func (w *standingSim) update(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

// bootstrap names the cluster and raises the level, as a leader does before it starts its loops.
func (w *standingSim) bootstrap() {
	term := newTerm(Config{Log: w, Store: w.store})
	mustPropose(w.t, term, &fsm.Bootstrap{ClusterId: "c"})
	mustPropose(w.t, term, &fsm.RaiseLevel{Level: level.Newest})
}

// startTerm begins a term.
func (w *standingSim) startTerm() {
	w.term = newTerm(Config{
		Log: w, Store: w.store, Post: w.post,
		Node: func(sheaf.NodeID) (wire.NodesClient, error) { return w, nil },
	})
	ctx, cancel := context.WithCancel(w.t.Context())
	var loops sync.WaitGroup
	for _, loop := range []component{w.term.Triggers, w.term.Schedules, notify.NewDispatcher(w.term.Env, w.post)} {
		loops.Go(func() { _ = loop.Run(ctx) }) // ends only with ctx
	}
	w.stop = func() {
		cancel()
		loops.Wait()
	}
}

func (w *standingSim) apply(body fsm.Body) {
	w.t.Helper()
	mustPropose(w.t, w.term, body)
}

func (w *standingSim) encode(job sheaf.Job) []byte {
	job.Namespace, job.Count, job.Retry.Attempts, job.Task.Driver = "default", 1, 1, "mock"
	b, err := json.Marshal(job)
	if err != nil {
		w.t.Fatal(err)
	}
	return b
}

func (w *standingSim) write(what fsm.WriteStanding_What, job sheaf.Job) {
	c := &fsm.WriteStanding{What: what, Namespace: "default", Name: job.Name}
	if what == fsm.WriteStanding_WHAT_PUT {
		c.JobJson = w.encode(job)
	}
	if job.Periodic != nil {
		next, err := periodic.Next(&job, time.Now())
		if err != nil {
			w.t.Fatal(err)
		}
		c.NextMs = next.UnixMilli()
	}
	w.apply(c)
}

// finish runs the only partition of a run, and its merge.
func (w *standingSim) finish(r *state.Run, succeed bool) { w.finishOn("n", r, succeed) }

func (w *standingSim) finishOn(node string, r *state.Run, succeed bool) {
	assign := func(p *fsm.Placement) {
		p.Run, p.Node, p.Session = string(r.ID), node, 1
		w.apply(&fsm.ApplyPlan{Placements: []*fsm.Placement{p}})
	}
	assign(&fsm.Placement{First: []uint32{0}, Count: []uint32{1}})
	if !succeed {
		failed := &fsm.NodePrepareFailed{Run: string(r.ID), Node: node, Session: 1, Invalid: true, Error: "no such image"}
		w.apply(failed)
		return
	}
	if fsm.NeedsCopies(w.store.Snapshot().Protection(), r) { // the loss of a node is meant to lose its results
		w.apply(&fsm.ChangeCopies{Outputs: &wire.Executions{Run: string(r.ID)}, Waive: "no copier runs", Generation: r.Generation})
	}
	digest := sha256.Sum256([]byte(r.ID))
	w.apply(&fsm.CommitPartitions{Results: []*wire.Results{{
		Run: string(r.ID), Node: node, Session: 1, Partition: []uint32{0}, Attempt: []uint32{r.Row(0).Fence + 1},
		Outcome: []byte{byte(sheaf.OutcomeSucceeded)},
		Failure: []byte{0}, ExitCode: []int32{0}, StartedMs: []int64{1}, DurationMs: []uint32{1}, CpuMs: []uint32{0},
		PeakMemoryKib: []uint32{0}, Digest: digest[:],
	}}})
	if len(r.Job.Outputs) > 0 {
		assign(&fsm.Placement{Kind: wire.Kind_KIND_MERGE})
		seal := &wire.SealResultRequest{Run: string(r.ID), Node: node, Session: 1, MergeAttempt: r.Merge.Fence + 1,
			Digest: digest[:], Files: 1, Bytes: 1}
		w.apply(&fsm.SealResult{Request: seal})
	}
	if got := w.store.Snapshot().Run(r.ID).Status; got != sheaf.RunSucceeded {
		w.t.Fatalf("run %s: got %s, want succeeded", r.ID, got)
	}
}

func (w *standingSim) sleep(d time.Duration) {
	w.update(func() {}) // for the race detector, which does not know that the loops wait until the clock moves
	time.Sleep(d)       // the bubble's clock
	synctest.Wait()
}

// step makes one random change, and describes it.
func (w *standingSim) step(jobs []sheaf.Job) string {
	snap := w.store.Snapshot()
	results := slices.DeleteFunc(slices.Collect(snap.RunsOfJob("default", "up")), func(r *state.Run) bool { return !r.Complete() })
	switch n := w.rand.IntN(40); {
	case n < 9:
		id, day := sheaf.RunID(fmt.Sprintf("up-%03d", len(w.steps))), fmt.Sprint(w.rand.IntN(5))
		w.update(func() { w.content[id] = fmt.Sprint(day, " ", w.rand.IntN(4)) })
		up := sheaf.Job{Name: "up", Outputs: []sheaf.Output{{Name: "o", Path: "/o"}}}
		up.Parameters = []sheaf.JobParameter{{Name: "day", Value: &day}}
		w.apply(&fsm.RegisterJob{Run: string(id), JobJson: w.encode(up)})
		return fmt.Sprintf("submit %s for day %s", id, day)
	case n < 23:
		if live := slices.Collect(snap.LiveRuns()); len(live) > 0 {
			r, succeed := live[w.rand.IntN(len(live))], w.rand.IntN(4) > 0
			w.finish(r, succeed)
			return fmt.Sprintf("finish %s, success %v", r.ID, succeed)
		}
	case n < 28:
		d := []time.Duration{time.Second, 20 * time.Second, 3 * time.Minute}[w.rand.IntN(3)]
		w.sleep(d)
		return fmt.Sprint("wait ", d)
	case n < 30:
		d := []time.Duration{0, 25 * time.Minute}[w.rand.IntN(2)]
		w.stop()
		w.sleep(d)
		w.startTerm()
		return fmt.Sprint("new leader after ", d)
	case n < 32:
		w.update(func() { w.receiverDown = !w.receiverDown })
		return "toggle the receiver"
	case n < 34:
		w.update(func() { w.files++ })
		return "change the directory"
	case n < 35:
		w.update(func() { w.unreadable = true })
		w.sleep(4 * time.Minute)
		w.update(func() {
			w.unreadable = false
			if all := w.queued["watch"]; !snap.Standing("default", "watch").Paused && (len(all) == 0 || all[len(all)-1].Event != "failed") {
				w.t.Errorf("after 4 minutes with an unreadable input: got notifications %v, want failed last", describeNotifications(all))
			}
		})
		return "make the directory unreadable for a while"
	case n < 38:
		job, what := jobs[w.rand.IntN(len(jobs))], fsm.WriteStanding_WHAT_PAUSE
		if snap.Standing("default", job.Name).Paused {
			what = fsm.WriteStanding_WHAT_RESUME
		}
		w.write(what, job)
		return fmt.Sprint(what, " ", job.Name)
	case len(results) == 0:
	case n < 39:
		id := results[w.rand.IntN(len(results))].ID
		w.update(func() { w.lost[id] = true })
		return "lose the result of " + string(id)
	default:
		id := results[w.rand.IntN(len(results))].ID
		_, err := w.term.Propose(w.t.Context(), &fsm.DeleteRun{Run: string(id)})
		return fmt.Sprint("delete ", id, ": ", err) // a run may read it
	}
	return "nothing"
}

func describeNotifications(all []*state.Notification) (list []string) {
	for _, n := range all {
		list = append(list, fmt.Sprint(n.Number, ":", n.Event))
	}
	return list
}

// TestStandingHistories: after any history of starts, results, failures and leader changes, every result and every scheduled time
// has a run or a record, and each job's notifications have arrived in order.
func TestStandingHistories(t *testing.T) {
	seeds := []uint64{786, 1078} // a run succeeds while the input cannot be read
	for seed := range uint64(40) {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { standingHistory(t, seed) }) })
	}
}

func standingHistory(t *testing.T, seed uint64) {
	w := &standingSim{
		t: t, rand: seeded.Rand(seed, 0), store: state.New(new(state.MemoryChunks)),
		content: map[sheaf.RunID]string{}, lost: map[sheaf.RunID]bool{}, runs: map[sheaf.RunID]*state.Run{},
		skips: map[string][]state.SkippedStart{}, queued: map[string][]*state.Notification{}, delivered: map[string][]*state.Notification{},
	}
	w.machine = fsm.New(w.store)
	w.bootstrap()
	w.startTerm()
	defer func() { w.stop() }()
	node := fmt.Appendf(nil, `{"id":"n","name":"n","attributes":{%q:"%d"},"drivers":[{"name":"mock","healthy":true}],
		"sources":[{"scheme":"job"},{"scheme":"s3","root":"*"}]}`, level.Attribute, level.Newest)
	hook := &fsm.WriteSecret{Namespace: "default", Name: "hook", Sealed: []byte("x")}
	w.apply(hook)
	w.apply(&fsm.RegisterNode{NodeJson: node, BootId: "1"})
	trigger := &sheaf.Trigger{OnChange: []string{"in"}, Poll: sheaf.Duration(time.Minute)}
	schedule := &sheaf.Periodic{Cron: "*/10 * * * *", Overlap: []string{"allow", "skip"}[seed%2]}
	schedule.CatchUp = []string{"none", "last", "all"}[seed%3]
	notifyOn := func(events ...string) []sheaf.Notify { return []sheaf.Notify{{URLSecret: "hook", On: events}} }
	inputFrom := func(source string) []sheaf.Input { return []sheaf.Input{{Name: "in", Source: source, Mount: "/in"}} }
	jobs := []sheaf.Job{
		{Name: "down", Inputs: inputFrom("job://up/o"), Trigger: trigger, Notify: notifyOn("failed", "succeeded")},
		{Name: "watch", Inputs: inputFrom("s3://b/"), Trigger: trigger, Notify: notifyOn("failed", "recovered")},
		{Name: "tick", Periodic: schedule, Notify: notifyOn("failed", "recovered", "late")},
	}
	begin := time.Now()
	for _, job := range jobs {
		w.write(fsm.WriteStanding_WHAT_PUT, job)
	}
	for range 80 {
		w.steps = append(w.steps, w.step(jobs))
		w.sleep(100 * time.Millisecond)
	}

	// Everything works again, and the last result is intact.
	w.update(func() { w.receiverDown, w.content["up-last"] = false, "last" })
	last := w.encode(sheaf.Job{Name: "up", Outputs: []sheaf.Output{{Name: "o", Path: "/o"}},
		Parameters: []sheaf.JobParameter{{Name: "day", Value: new("last")}}})
	w.apply(&fsm.RegisterJob{Run: "up-last", JobJson: last})
	for _, job := range jobs {
		w.write(fsm.WriteStanding_WHAT_RESUME, job)
	}
	for range 40 {
		w.sleep(time.Minute)
		for r := range w.store.Snapshot().LiveRuns() {
			w.finish(r, true)
		}
	}
	w.sleep(5 * time.Second)
	w.update(func() {
		w.checkResults()
		w.checkSchedule(begin)
		w.checkNotifications()
		if got := w.store.Snapshot().Standing("default", "watch").Data; len(got) != 1 || string(got[0].Digest) != fmt.Sprint(w.files) {
			t.Errorf("the last run of watch: got data %q, want version %d", got, w.files)
		}
	})
	if t.Failed() {
		t.Logf("records: %v\nhistory:\n%s", w.skips, strings.Join(w.steps, "\n"))
	}
}

// checkResults: a run has read the files of each day's newest result, unless that is gone. If it is lost, the day is blocked.
func (w *standingSim) checkResults() {
	read, newest := map[string]bool{}, map[string]*state.Run{}
	day := func(r *state.Run) string { return w.content[r.ID][:1] }
	for _, r := range w.runs {
		if r.Job.Name == "down" {
			read[w.content[r.Reads[0]]] = true
		}
		if r.Job.Name == "up" && r.Complete() && (newest[day(r)] == nil || newest[day(r)].Created < r.Created) {
			newest[day(r)] = r
		}
	}
	for id, r := range w.runs {
		if r.Job.Name != "up" || !r.Complete() || newest[day(r)].ID != id || w.store.Snapshot().Run(id) == nil || read[w.content[id]] {
			continue
		}
		if w.store.Snapshot().Standing("default", "down").Slices.Edit(*r.Job.Params(), sheaf.CurrentDateRule).Blocked == "" {
			w.t.Errorf("result of %s: got no run and no record, want one of them", id)
		}
		if !w.lost[id] {
			w.t.Errorf("result of %s, the newest of its day: got no run, want one", id)
		}
	}
}

// checkSchedule: each scheduled time has one run, or is among those that follow a record.
func (w *standingSim) checkSchedule(begin time.Time) {
	runs := map[int64]int{}
	for _, r := range w.runs {
		if r.Job.Name == "tick" {
			runs[r.Standing.DueMs]++
		}
	}
	recorded := false
	for due := begin.Truncate(tickInterval).Add(tickInterval); due.Before(time.Now()); due = due.Add(tickInterval) {
		n := runs[due.UnixMilli()]
		recorded = n == 0 &&
			(recorded || slices.ContainsFunc(w.skips["tick"], func(k state.SkippedStart) bool { return k.DueMs == due.UnixMilli() }))
		if n != 1 && !recorded {
			w.t.Errorf("start at %s: got %d runs and no record, want one run or a record", due.UTC().Format(time.TimeOnly), n)
		}
	}
}

// checkNotifications: a receiver that ignores IDs which it has seen gets each notification in order, and one that does not gets the same
// last notification.
func (w *standingSim) checkNotifications() {
	for job, queued := range w.queued {
		seen := map[string]bool{}
		all := w.delivered[job]
		fresh := slices.DeleteFunc(slices.Clone(all), func(n *state.Notification) bool {
			id := notify.Message(state.Cluster{}, "", n).ID
			repeated := seen[id]
			seen[id] = true
			return repeated
		})
		if got, want := describeNotifications(fresh), describeNotifications(queued); !slices.Equal(got, want) {
			w.t.Errorf("notifications of %s: got %v, want %v", job, got, want)
		} else if last := all[len(all)-1]; last.Number != queued[len(queued)-1].Number {
			w.t.Errorf("last notification of %s: got %d, want %d", job, last.Number, queued[len(queued)-1].Number)
		}
	}
	var last *state.Run
	for r := range w.store.Snapshot().RunsOfJob("default", "watch") {
		last = r
	}
	if all := w.queued["watch"]; len(all) > 0 && last != nil && (all[len(all)-1].Event == "failed") != (last.Status == sheaf.RunFailed) {
		w.t.Errorf("watch: got notifications %v, want the last to agree with its last run, which %s",
			describeNotifications(all), last.Status)
	}
}
