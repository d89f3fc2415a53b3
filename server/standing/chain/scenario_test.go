package chain

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// month comes before the days of a scenario.
const month = "1999-11-"

// TestScenarios plays the files of testdata on a state machine, without loops or clocks. Runs are named a1, a2 and so on. The lines are:
//
//	job NAME [feed] [follows=a,b] [from=a] [attempts=N]   store a job; a feed has the parameter day, and from takes that from an input
//	job NAME monthly                                      store a feed whose schedule gives only the first day of a month
//	deliver NAME [DAY]                                    a first job runs, and succeeds
//	start NAME                                            the first step of the job's plan starts
//	succeed RUN, fail RUN                                 a run ends
//	step NAME                                             start and succeed
//	skip NAME DAY, delete RUN, remove NAME                a user does that
//	miss NAME DAY                                         the scheduled start of a day is not made
//	backfill NAME [outdated|DAY]: JOB DAY REASON; …       check what a backfill starts next
//	kept NAME: RUN; RUN                                   check which of the job's runs may not expire
//	plan NAME: ITEM; ITEM                                 check the steps, waits and remakes of the job's plan
//	status NAME: DAY STATE; DAY STATE                     check its slices
func TestScenarios(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("found no scenario")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			s := newScenario(t)
			for i, line := range strings.Split(string(text), "\n") {
				if line != "" && !strings.HasPrefix(line, "#") {
					s.position = fmt.Sprintf("%s:%d: %s", file, i+1, line)
					s.play(line)
				}
			}
		})
	}
}

type scenario struct {
	t        *testing.T
	position string
	store    *state.Store
	machine  *fsm.Machine
	index    uint64
	runs     map[string]int    // how many each job has had
	cursors  map[string]Cursor // of each job's last plan
	remakes  []Remake          // of the last plan
}

func newScenario(t *testing.T) *scenario {
	s := &scenario{t: t, store: state.New(new(state.MemoryChunks)), runs: map[string]int{}, cursors: map[string]Cursor{}}
	s.machine = fsm.New(s.store)
	s.apply(&fsm.Bootstrap{ClusterId: "c"})
	s.apply(&fsm.RaiseLevel{Level: level.Newest})
	s.apply(&fsm.RegisterNode{BootId: "1", NodeJson: fmt.Appendf(nil, `{"id":"n","name":"n","attributes":{%q:"%d"},
		"drivers":[{"name":"mock","healthy":true}],"sources":[{"scheme":"job"}]}`, level.Attribute, level.Newest)})
	return s
}

func (s *scenario) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%s: %v", s.position, err)
	}
}

func (s *scenario) apply(body fsm.Body) {
	s.t.Helper()
	s.index++
	c := fsm.NewCommand(body)
	c.TimeMs = int64(s.index)
	command, err := fsm.Encode(c)
	s.must(err)
	_, err = s.machine.Apply(s.index, command)
	s.must(err)
}

func (s *scenario) env() Env {
	remakes := func(job string) (keys []string) {
		for _, r := range s.remakes {
			if r.Job == job {
				keys = append(keys, r.Key)
			}
		}
		return keys
	}
	return Env{Snapshot: s.store.Snapshot(), Remakes: remakes, Problem: func(_, _ string) string { return "" }}
}

func (s *scenario) standing(name string) *state.Standing {
	return s.store.Snapshot().Standing("default", name)
}

func (s *scenario) play(line string) {
	command, want, _ := strings.Cut(line, ":")
	words := strings.Fields(command)
	name, args := words[1], words[2:]
	switch words[0] {
	case "job":
		s.storeJob(name, args)
	case "deliver":
		s.end(s.start(name, Start{Params: day(args)}, nil), true)
	case "start":
		s.startStep(name)
	case "step":
		s.end(s.startStep(name), true)
	case "succeed", "fail":
		s.end(name, words[0] == "succeed")
	case "skip":
		s.apply(&fsm.SkipSlice{Namespace: "default", Name: name, Slice: fsm.NewSliceRecord(day(args), nil)})
	case "delete":
		s.apply(&fsm.DeleteRun{Run: name})
	case "remove":
		s.apply(&fsm.WriteStanding{What: fsm.WriteStanding_WHAT_DELETE, Namespace: "default", Name: name})
	case "miss":
		s.apply(&fsm.StartStanding{Namespace: "default", Name: name, Version: s.standing(name).Version, Skip: "missed",
			Missed: []*fsm.MissedSlice{{Slice: fsm.NewSliceRecord(day(args), nil), DueMs: 1}}})
	case "backfill":
		s.check(s.describeBackfill(name, args), want)
	case "kept":
		s.check(s.keptRuns(name), want)
	case "plan":
		s.check(describePlan(s.plan(name)), want)
	case "status":
		s.check(s.describeStatus(name), want)
	default:
		s.t.Fatalf("%s: unknown line", s.position)
	}
}

func (s *scenario) keptRuns(name string) (kept []string) {
	snap := s.store.Snapshot()
	for i := range s.runs[name] {
		if r := snap.Run(sheaf.RunID(fmt.Sprint(name, i+1))); r != nil && NewKeeper(snap).Needs(r) {
			kept = append(kept, string(r.ID))
		}
	}
	return kept
}

func day(args []string) sheaf.Params {
	if len(args) == 0 {
		return nil
	}
	return sheaf.Params{"day": month + args[0]}
}

func (s *scenario) check(items []string, want string) {
	if got := strings.ReplaceAll(strings.Join(items, "; "), month, ""); got != strings.TrimSpace(want) {
		s.t.Errorf("%s\ngot: %s", s.position, got)
	}
}

func (s *scenario) storeJob(name string, settings []string) {
	job := sheaf.Job{Name: name, Namespace: "default", Count: 1, Outputs: []sheaf.Output{{Name: "o", Path: "/o"}}, OnRequest: true,
		Task: sheaf.Task{Driver: "mock", Env: map[string]string{"VERSION": fmt.Sprint(s.index)}}, Retry: sheaf.Retry{Attempts: 3}}
	for _, setting := range settings {
		switch key, value, _ := strings.Cut(setting, "="); key {
		case "feed":
			job.Parameters = []sheaf.JobParameter{{Name: "day"}}
		case "monthly":
			job.OnRequest, job.Periodic = false, &sheaf.Periodic{Cron: "0 3 1 * *"}
			job.Parameters = []sheaf.JobParameter{{Name: "day", Default: new("${schedule.date}")}}
		case "from":
			job.Parameters = []sheaf.JobParameter{{Name: "day", From: value}}
		case "attempts":
			_, err := fmt.Sscan(value, &job.Retry.Attempts)
			s.must(err)
		case "follows":
			job.OnRequest, job.Trigger = false, &sheaf.Trigger{OnChange: strings.Split(value, ",")}
			for _, up := range job.Trigger.OnChange {
				job.Inputs = append(job.Inputs, sheaf.Input{Name: up, Source: sheaf.ResultURL(up, "o"), Mount: "/" + up})
			}
		}
	}
	jobJSON, err := json.Marshal(job)
	s.must(err)
	c := &fsm.WriteStanding{What: fsm.WriteStanding_WHAT_PUT, Namespace: "default", Name: name, JobJson: jobJSON}
	if job.Periodic != nil {
		c.NextMs = 1
	}
	s.apply(c)
}

// plan returns the plan of a job, and checks that the cursor of the last one does not change it.
func (s *scenario) plan(name string) Plan {
	x := s.standing(name)
	whole, plan := s.env().Next(x, x.Job(), Cursor{}), s.env().Next(x, x.Job(), s.cursors[name])
	if got, want := describePlan(plan), describePlan(whole); !reflect.DeepEqual(got, want) {
		s.t.Errorf("%s\ngot %q with the cursor, want %q", s.position, got, want)
	}
	s.cursors[name] = plan.Cursor
	if len(plan.Remakes) > 0 {
		s.remakes = plan.Remakes
	}
	return plan
}

func (s *scenario) startStep(name string) (run string) {
	steps := s.plan(name).Steps
	if len(steps) == 0 {
		s.t.Fatalf("%s: got no step", s.position)
	}
	return s.start(name, steps[0].Start, &steps[0])
}

// start does what a poll does with a step whose files are new. step is nil for a start by schedule.
func (s *scenario) start(name string, start Start, step *Step) (run string) {
	x := s.standing(name)
	job, err := x.Job().SetParameters(start.Params)
	s.must(err)
	job.Inputs = slices.Clone(job.Inputs)
	s.runs[name]++
	c := &fsm.StartStanding{Namespace: "default", Name: name, Version: x.Version, Run: fmt.Sprint(name, s.runs[name]),
		Slice: fsm.NewSliceRecord(start.Values, start.Origin)}
	for i, read := range start.Reads {
		job.Inputs[i].Source = sheaf.ResultURL(string(read.ID), "o")
		digest := sha256.Sum256([]byte(read.ID))
		c.Data = append(c.Data, &fsm.InputDigest{Input: job.Inputs[i].Name, Digest: digest[:]})
	}
	if step != nil && step.Cause != "" {
		c.Cause, c.Replaces = step.Cause, string(step.Slice.Last.Run)
	}
	job, err = s.store.Snapshot().Inherit(job)
	s.must(err)
	job, err = periodic.JobForRun(job, time.UnixMilli(int64(s.index)), "global")
	s.must(err)
	c.JobJson, err = json.Marshal(job)
	s.must(err)
	s.apply(c)
	return c.Run
}

// end plays the node of a run.
func (s *scenario) end(run string, succeeds bool) {
	s.apply(&fsm.ApplyPlan{Placements: []*fsm.Placement{{Run: run, Node: "n", Session: 1, First: []uint32{0}, Count: []uint32{1}}}})
	if !succeeds {
		s.apply(&fsm.NodePrepareFailed{Run: run, Node: "n", Session: 1, Invalid: true, Error: "no such image"})
		return
	}
	digest := sha256.Sum256([]byte(run))
	s.apply(&fsm.CommitPartitions{Results: []*wire.Results{{
		Run: run, Node: "n", Session: 1, Partition: []uint32{0}, Attempt: []uint32{1}, Outcome: []byte{byte(sheaf.OutcomeSucceeded)},
		Failure: []byte{0}, ExitCode: []int32{0}, StartedMs: []int64{1}, DurationMs: []uint32{1}, CpuMs: []uint32{0},
		PeakMemoryKib: []uint32{0}, Digest: digest[:],
	}}})
	s.apply(&fsm.ApplyPlan{Placements: []*fsm.Placement{{Run: run, Node: "n", Session: 1, Kind: wire.Kind_KIND_MERGE}}})
	s.apply(&fsm.SealResult{Request: &wire.SealResultRequest{Run: run, Node: "n", Session: 1, MergeAttempt: 1, Digest: digest[:], Files: 1,
		Bytes: 1}})
}

func describePlan(plan Plan) (items []string) {
	add := func(words ...string) {
		items = append(items, strings.Join(strings.Fields(strings.Join(words, " ")), " "))
	}
	for _, step := range plan.Steps {
		var reads []string
		for _, r := range step.Reads {
			reads = append(reads, string(r.ID))
		}
		add(step.Slice.Date, "reads", strings.Join(reads, "+"), step.Cause)
	}
	for _, w := range plan.Waits {
		verb := "waits,"
		if w.IsBlocked {
			verb = "is blocked,"
		}
		add(w.Slice.Date, verb, w.Reason)
	}
	for _, r := range plan.Remakes {
		add("remake", r.Job)
	}
	return items
}

func (s *scenario) describeStatus(name string) (items []string) {
	list, _ := s.env().Status(s.standing(name))
	for _, slice := range list {
		item := slice.Params["day"] + " " + string(slice.State)
		if slice.Outdated {
			item += ", outdated"
		}
		items = append(items, item)
	}
	return items
}

func (s *scenario) describeBackfill(name string, args []string) (items []string) {
	req := sheaf.BackfillRequest{Outdated: slices.Contains(args, "outdated")}
	if len(args) > 0 && !req.Outdated {
		req.Slices = []sheaf.Params{day(args)}
	}
	plan, err := s.env().Backfill(s.standing(name), req)
	s.must(err)
	for _, slice := range plan.Slices {
		for _, start := range slice.Starts {
			items = append(items, start.Job+" "+start.Params["day"]+" "+start.Reason)
		}
		if slice.Obstacle != "" {
			items = append(items, slice.Obstacle)
		}
	}
	return items
}
