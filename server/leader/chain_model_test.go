package leader

import (
	"bytes"
	"cmp"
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
	"github.com/sheaf-run/agent/server/leader/retention"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// chainJob is a job of the model. Its result is a function of its bucket, and of the results that it follows.
type chainJob struct {
	name     string
	follows  string // a letter for each job
	lookups  string // the same for inputs outside on_change
	bucket   int    // the version of its own data; 0 if it has none
	coarse   bool   // it has only two results, so that many runs change nothing
	seconds  int    // that a run takes
	schedule bool
	polls    bool   // its bucket is in on_change
	dayFrom  string // the input from which it takes the parameter day
	dated    bool   // its starts set that parameter
	weekdays string // it is a dated feed with this field of cron; its schedule never fires within a history
	hasShops bool   // it has the parameter shop too
	keep     int
	attempts int

	broken  bool
	badDay  string
	version int
	code    string // changes its results
}

func (j *chainJob) isTriggered() bool { return j.polls || j.follows != "" }

func (j *chainJob) compute(bucket int, inputs map[string]string) string {
	sum := sha256.Sum256(fmt.Append(nil, j.name+j.code, bucket, inputs))
	if j.coarse {
		return fmt.Sprint(sum[0] % 2)
	}
	return fmt.Sprintf("%x", sum[:4])
}

// chainRun is the model's record of a run. It outlives the run.
type chainRun struct {
	id             sheaf.RunID
	number         int // in the order of starts
	job, day, shop string
	scheduled      bool
	reads          []*chainRun
	inputs         map[string]string // the contents of those that it follows
	content        string
	end            time.Time
	broken         bool
	succeeded      bool
	node           string
}

// chainSim runs the loops for standing jobs and the retention on a state machine, and plays the nodes and the user.
type chainSim struct {
	*standingSim
	jobs    []*chainJob // each after those that it reads
	history []*chainRun
	byID    map[sheaf.RunID]*chainRun
	nodes   []string // those that are up
	joined  int

	wasUpgraded bool // it began below the level of slices, where a day is forgotten with its run
}

func (w *chainSim) job(name string) *chainJob { return w.jobs[name[0]-'a'] }

func (w *chainSim) standing(name string) *state.Standing {
	return w.store.Snapshot().Standing("default", name)
}

func (w *chainSim) note(args ...any) {
	w.steps = append(w.steps, time.Now().Format("04:05.00 ")+fmt.Sprintln(args...))
}

// runSim gives play a model with an empty log. play starts the first term.
func runSim(t *testing.T, seed uint64, play func(*chainSim)) {
	synctest.Test(t, func(t *testing.T) {
		w := &chainSim{byID: map[sheaf.RunID]*chainRun{}, standingSim: &standingSim{
			t: t, rand: seeded.Rand(seed, 0), store: state.New(new(state.MemoryChunks)), lost: map[sheaf.RunID]bool{}, stop: func() {},
		}}
		w.machine = fsm.New(w.store)
		defer func() {
			if w.stop(); t.Failed() {
				t.Log("\n" + strings.Join(w.steps, ""))
			}
		}()
		play(w)
	})
}

// playChain plays a history of some jobs, or of those that newJobs draws.
func playChain(t *testing.T, seed uint64, newJobs func(*rand.Rand) []chainJob, play func(*chainSim)) {
	runSim(t, seed, func(w *chainSim) {
		w.bootstrap()
		w.startTerm()
		w.apply(&fsm.WriteSecret{Namespace: "default", Name: "hook", Sealed: []byte("x")})
		w.addNode()
		w.addNode()
		for i, j := range newJobs(w.rand) {
			j.name, j.polls = string(rune('a'+i)), j.polls || j.bucket > 0 && !j.schedule && !j.dated
			w.jobs = append(w.jobs, &j)
			w.note(fmt.Sprintf("%+v", j))
			w.submit(&j)
		}
		play(w)
	})
}

func (w *chainSim) startTerm() {
	w.term = newTerm(Config{
		Log: w, Store: w.store, Node: func(sheaf.NodeID) (wire.NodesClient, error) { return w, nil }, OutputsGrace: 90 * time.Second,
		Retention: retention.Policy{MaxRuns: 1000, MaxAge: 3 * time.Minute, MinAge: 10 * time.Second},
	})
	ctx, cancel := context.WithCancel(w.t.Context())
	var loops sync.WaitGroup
	for _, loop := range []component{w.term.Triggers, w.term.Schedules, w.term.retention} {
		loops.Go(func() { _ = loop.Run(ctx) }) // ends only with ctx
	}
	w.stop = func() {
		cancel()
		loops.Wait()
		synctest.Wait()
	}
}

// elect hands over to a leader that has restored a snapshot.
func (w *chainSim) elect() {
	w.stop()
	w.note("new leader")
	var image bytes.Buffer
	_, err := w.machine.Image().WriteTo(&image)
	w.store = state.New(new(state.MemoryChunks))
	w.machine = fsm.New(w.store)
	if err := errors.Join(err, w.machine.Restore(&image)); err != nil {
		w.t.Fatal(err)
	}
	w.startTerm()
	synctest.Wait()
}

// Apply records and checks each run that starts.
func (w *chainSim) Apply(ctx context.Context, command []byte) (any, uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.store.Snapshot()
	reply, index, err := w.memoryLog.Apply(ctx, command)
	snap := w.store.Snapshot()
	for x := range snap.AllStanding() {
		if old := before.Standing("default", x.Name); old != nil && !slices.Equal(old.Skipped, x.Skipped) {
			w.note("record of", x.Name, x.Skipped[len(x.Skipped)-1].Reason)
		}
	}
	for r := range snap.LiveRuns() {
		if w.byID[r.ID] == nil {
			w.record(r)
		}
	}
	return reply, index, err
}

func (w *chainSim) record(r *state.Run) {
	j := w.job(r.Job.Name)
	run := &chainRun{id: r.ID, number: len(w.history), job: j.name, inputs: map[string]string{}, scheduled: r.Standing.DueMs > 0,
		end: time.Now().Add(time.Duration(j.seconds) * time.Second)}
	run.day, _ = r.Job.Params().Get("day")
	run.shop, _ = r.Job.Params().Get("shop")
	for _, id := range r.Reads {
		read := w.byID[id]
		if run.reads = append(run.reads, read); strings.Contains(j.follows, read.job) {
			run.inputs[read.job] = read.content
		}
	}
	run.content, run.broken = j.compute(j.bucket, run.inputs), j.broken || run.day != "" && run.day == j.badDay
	w.note("start", r.ID, run.day, run.shop, r.Reads, run.content, *r.Standing)
	w.checkStart(run)
	w.checkDates(run)
	w.history, w.byID[r.ID] = append(w.history, run), run
}

// Survey plays a node.
func (w *chainSim) Survey(_ context.Context, req *wire.SurveyRequest, _ ...grpc.CallOption) (*wire.SurveyReply, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var job sheaf.Job
	err, reply := json.Unmarshal(req.JobJson, &job), &wire.SurveyReply{}
	for _, in := range job.Inputs[:len(req.Inputs)] {
		digest := fmt.Sprint(w.job(job.Name).bucket)
		if id, _, ok := sheaf.CutResult(in.Source); ok && w.lost[sheaf.RunID(id)] {
			return nil, errors.New("the result is lost")
		} else if ok {
			digest = w.byID[sheaf.RunID(id)].content
		}
		reply.Digest, reply.Matched = append(reply.Digest, []byte(digest)), append(reply.Matched, 1)
	}
	return reply, err
}

func (j *chainJob) spec() sheaf.Job {
	job := sheaf.Job{
		Name: j.name, Namespace: "default", Count: 1, Keep: j.keep, Outputs: []sheaf.Output{{Name: "o", Path: "/o"}},
		Task:   sheaf.Task{Driver: "mock", Env: map[string]string{"VERSION": fmt.Sprint(j.version)}},
		Retry:  sheaf.Retry{Attempts: cmp.Or(j.attempts, 3)},
		Notify: []sheaf.Notify{{URLSecret: "hook", On: []string{"failed", "recovered"}}},
	}
	trigger := &sheaf.Trigger{Poll: sheaf.Duration(5 * time.Second)}
	if j.polls {
		job.Inputs, trigger.OnChange = []sheaf.Input{{Name: "own", Source: "s3://b/", Mount: "/own"}}, []string{"own"}
	}
	for up := range strings.SplitSeq(j.follows+j.lookups, "") {
		job.Inputs = append(job.Inputs, sheaf.Input{Name: up, Source: "job://" + up + "/o", Mount: "/" + up})
	}
	if trigger.OnChange = append(trigger.OnChange, strings.Split(j.follows, "")...); j.isTriggered() {
		job.Trigger = trigger
	}
	switch {
	case j.schedule:
		job.Periodic = &sheaf.Periodic{Cron: "*/2 * * * *"}
	case j.weekdays != "":
		job.Periodic, job.Templated = &sheaf.Periodic{Cron: "0 23 * * " + j.weekdays}, true
		job.Parameters = []sheaf.JobParameter{{Name: "day", Default: new("${schedule.date}")}}
	case j.dated:
		job.Periodic, job.Parameters = &sheaf.Periodic{Cron: "0 0 1 7 *"}, []sheaf.JobParameter{{Name: "day"}}
	case j.dayFrom != "":
		job.Parameters = []sheaf.JobParameter{{Name: "day", From: j.dayFrom}}
	}
	if j.hasShops {
		job.Parameters = append(job.Parameters, sheaf.JobParameter{Name: "shop", From: j.dayFrom})
	}
	return job
}

func (w *chainSim) writeJob(what fsm.WriteStanding_What, j *chainJob) {
	w.note(what, j.name, "broken", j.broken)
	job, c := j.spec(), &fsm.WriteStanding{What: what, Namespace: "default", Name: j.name}
	if what == fsm.WriteStanding_WHAT_PUT {
		c.JobJson, _ = json.Marshal(job)
	}
	if job.Periodic != nil {
		next, _ := periodic.Next(&job, time.Now())
		c.NextMs = next.UnixMilli()
	}
	w.apply(c)
	synctest.Wait()
}

func (w *chainSim) submit(j *chainJob) {
	j.version++
	w.writeJob(fsm.WriteStanding_WHAT_PUT, j)
}

func (w *chainSim) pause(name string)  { w.writeJob(fsm.WriteStanding_WHAT_PAUSE, w.job(name)) }
func (w *chainSim) resume(name string) { w.writeJob(fsm.WriteStanding_WHAT_RESUME, w.job(name)) }

// startDay starts the first job for a day, on new data. It returns what each job must compute of them.
func (w *chainSim) startDay(day string) map[string]string {
	w.change("a")
	x := w.standing("a")
	job, _ := x.Job().SetParameters(map[string]string{"day": day})
	job, _ = periodic.JobForRun(job, time.Now(), "global")
	jobJSON, _ := json.Marshal(job)
	w.apply(&fsm.StartStanding{Namespace: "default", Name: "a", Version: x.Version, Run: string(sheaf.NewRunID("a")), JobJson: jobJSON})
	w.pass(time.Second)
	return w.fromNothing()
}

func (w *chainSim) change(name string) { w.update(func() { w.job(name).bucket++ }) }

func (w *chainSim) addNode() {
	w.joined++
	name := fmt.Sprint("n", w.joined)
	w.nodes = append(w.nodes, name)
	w.apply(&fsm.RegisterNode{BootId: "1", NodeJson: fmt.Appendf(nil, `{"id":%q,"name":%[1]q,"attributes":{%q:"%d"},
		"drivers":[{"name":"mock","healthy":true}],"sources":[{"scheme":"job"},{"scheme":"s3","root":"*"}]}`,
		name, level.Attribute, level.Newest)})
	synctest.Wait()
}

// loseNode replaces the oldest node by a new one.
func (w *chainSim) loseNode() {
	name := w.nodes[0]
	w.nodes = w.nodes[1:]
	w.addNode()
	w.note("lose", name)
	w.update(func() {
		for _, r := range w.history {
			w.lost[r.id] = w.lost[r.id] || r.node == name
		}
	})
	w.try(&fsm.NodeLost{Node: name, Session: 1})
}

// loseResult has a node report that the output of a run is missing.
func (w *chainSim) loseResult(id sheaf.RunID) {
	if r := w.store.Snapshot().Run(id); r != nil && r.Complete() {
		w.update(func() { w.lost[id] = true })
		outputs := &wire.Executions{Run: string(id), Generation: r.Generation}
		state.AppendExecution(outputs, 0, r.Row(0).Attempt)
		w.try(&fsm.InvalidateOutput{Outputs: outputs, Note: true})
	}
}

// retry has the user retry a run that has failed or lost its output.
func (w *chainSim) retry(r *chainRun) {
	c := &fsm.RetryRun{Run: string(r.id)}
	if r.succeeded {
		c.Which = fsm.RetryRun_WHICH_LOST
	}
	if w.try(c) {
		r.end, r.broken = time.Now().Add(30*time.Second), false
	}
}

// try proposes a command that the log may reject.
func (w *chainSim) try(body fsm.Body) bool {
	_, err := w.term.Propose(w.t.Context(), body)
	synctest.Wait()
	w.note(fmt.Sprintf("%T", body), body, err)
	return err == nil
}

// pass lets time pass, and ends the runs that are due. One whose input is lost fails.
func (w *chainSim) pass(d time.Duration) {
	for range d / time.Second {
		w.sleep(time.Second)
		for r := range w.store.Snapshot().LiveRuns() {
			run := w.byID[r.ID]
			if time.Now().Before(run.end) {
				continue
			}
			w.update(func() {
				run.succeeded = !run.broken && !slices.ContainsFunc(r.Reads, func(id sheaf.RunID) bool { return w.lost[id] })
				run.node, w.lost[r.ID] = w.nodes[run.number%len(w.nodes)], false
				w.note("end", r.ID, run.node, run.succeeded)
			})
			w.finishOn(run.node, r, run.succeeded)
			synctest.Wait()
		}
	}
}
