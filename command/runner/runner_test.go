package runner

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

var temporaryTraits = target.Traits{Name: "fake", Remote: true}

// fakeTarget is a target and its connection. It records the calls that change something, and its runs all have one status.
type fakeTarget struct {
	client   *api.Client
	status   sheaf.RunStatus
	onWatch  func() // may be nil
	rejected string // the name of a job whose submission fails
	waiting  []string
	failures []sheaf.ErrorGroup
	agent    *localagent.Agent

	mu        sync.Mutex
	calls     []string
	submitted []api.SubmitRequest
}

func newFakeTarget(t *testing.T, status sheaf.RunStatus) *fakeTarget {
	f := &fakeTarget{status: status}
	agent := httptest.NewServer(f)
	t.Cleanup(agent.Close)
	var err error
	if f.client, err = api.New(api.Config{Address: agent.URL}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.client.Close)
	return f
}

// record notes a call. It names runs by their jobs, because their IDs are random.
func (f *fakeTarget) record(call string, runs ...sheaf.RunID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range runs {
		job, _, _ := strings.Cut(string(id), "-")
		call += " " + job
	}
	f.calls = append(f.calls, call)
}

func (f *fakeTarget) checkCalls(t *testing.T, want ...string) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.calls, want) {
		t.Errorf("got the calls %q, want %q", f.calls, want)
	}
}

// ServeHTTP is the agent of the connection.
func (f *fakeTarget) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	dir, action := path.Split(r.URL.Path)
	run := sheaf.RunStub{ID: sheaf.RunID(path.Base(dir)), Status: f.status}
	switch {
	case !strings.HasPrefix(dir, "/v1/job/"):
		http.NotFound(w, r)
		return
	case r.Method == http.MethodDelete:
		f.record("delete", sheaf.RunID(action))
	case r.Method == http.MethodPost:
		f.record(action, run.ID)
	case action != "summary":
		http.NotFound(w, r)
		return
	case f.onWatch != nil:
		f.onWatch()
	}
	summary := sheaf.RunSummary{RunStub: run, Waiting: f.waiting, Failures: f.failures}
	_ = json.NewEncoder(w).Encode(summary) // the command may have stopped watching
}

func (*fakeTarget) Slots() (int, bool) { return 0, false }

func (f *fakeTarget) Connect(_ context.Context, _ target.Work, use func(target.Connection) error) error {
	f.record("connect")
	return use(f)
}

func (f *fakeTarget) Client() *api.Client { return f.client }

func (f *fakeTarget) Agent() *localagent.Agent { return f.agent }

func (f *fakeTarget) Submit(_ context.Context, req api.SubmitRequest) (reply api.SubmitReply, err error) {
	f.record("submit", req.ID)
	if req.Job.Name == f.rejected {
		return reply, sheaf.Invalid.New("the job is invalid")
	}
	f.submitted = append(f.submitted, req)
	reply.Run = sheaf.RunStub{ID: req.ID, Status: sheaf.RunRunning}
	return reply, nil
}

func (f *fakeTarget) SetLast(run sheaf.RunStub) { f.record("last", run.ID) }

func (f *fakeTarget) While(ctx context.Context, use func(context.Context) error) error {
	f.record("while")
	return use(ctx)
}

func (f *fakeTarget) Flush(_ context.Context, runs ...sheaf.RunID) { f.record("flush", runs...) }

func (f *fakeTarget) NoteEnd() error {
	f.record("end")
	return nil
}

// newRunner returns the runner of `agent job run` on a kind of target, and its stdout.
func newRunner(t *testing.T, on target.Traits) (*Runner, *bytes.Buffer) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME"} {
		t.Setenv(name, t.TempDir())
	}
	stdout := new(bytes.Buffer)
	ui := &output.UI{Stdout: stdout, Stderr: io.Discard, Quiet: true}
	env := target.Env{UI: ui, Builder: &flagjob.Builder{UI: ui}, Conn: new(connection.Settings),
		Linger: func(context.Context) func() { return func() {} }}
	return &Runner{Env: env, Style: JobRun, On: on}, stdout
}

func newJobs(names ...string) (jobs []*sheaf.Job) {
	for _, name := range names {
		jobs = append(jobs, &sheaf.Job{Name: name, Namespace: sheaf.DefaultNamespace, Count: 1, Task: sheaf.Task{Driver: "mock"}})
	}
	return jobs
}

// TestOutcome: the status of the runs is the exit code. Only a temporary cluster binds them to the command.
func TestOutcome(t *testing.T) {
	for _, c := range []struct {
		on     target.Traits
		status sheaf.RunStatus
		code   int
		calls  []string
	}{
		{target.StandingTraits, sheaf.RunSucceeded, exit.OK, []string{"connect", "submit a", "last a", "end"}},
		{target.StandingTraits, sheaf.RunFailed, exit.RunFailed, []string{"connect", "submit a", "last a", "end"}},
		{temporaryTraits, sheaf.RunSucceeded, exit.OK, []string{"connect", "while", "submit a", "last a", "end"}},
		{temporaryTraits, sheaf.RunCancelled, exit.Cancelled, []string{"connect", "while", "submit a", "last a", "last a", "end"}},
	} {
		t.Run(fmt.Sprint(c.status, " on ", c.on.Name), func(t *testing.T) {
			r, _ := newRunner(t, c.on)
			f := newFakeTarget(t, c.status)
			if err := r.Run(t.Context(), f, newJobs("a")); exit.Code(err) != c.code {
				t.Errorf("got %v with exit code %d, want %d", err, exit.Code(err), c.code)
			}
			f.checkCalls(t, c.calls...)
		})
	}
}

// TestInterrupt: a standing cluster continues the run. A temporary one first commits what has finished, and then stops it.
func TestInterrupt(t *testing.T) {
	for _, c := range []struct {
		on    target.Traits
		code  int
		calls []string
	}{
		{target.StandingTraits, exit.Interrupted, []string{"connect", "submit a", "last a"}},
		{temporaryTraits, exit.Cancelled, []string{"connect", "while", "submit a", "last a", "flush a", "stop a"}},
	} {
		t.Run(c.on.Name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			r, _ := newRunner(t, c.on)
			f := newFakeTarget(t, sheaf.RunRunning)
			f.onWatch = cancel
			if err := r.Run(ctx, f, newJobs("a")); exit.Code(err) != c.code {
				t.Errorf("got %v with exit code %d, want %d", err, exit.Code(err), c.code)
			}
			f.checkCalls(t, c.calls...)
		})
	}
}

// TestFullDisk: a local run waited forever for the space that its own outputs took.
func TestFullDisk(t *testing.T) {
	defer func(before time.Duration) { diskPollInterval = before }(diskPollInterval)
	diskPollInterval = time.Millisecond
	r, _ := newRunner(t, target.Traits{Name: "local", Local: true})
	r.Timeout = 5 * time.Second
	f := newFakeTarget(t, sheaf.RunRunning)
	f.waiting, f.agent = []string{"one execution needs 256MiB" + sheaf.MsgNoDisk + "40MiB"}, &localagent.Agent{Dir: "/small"}
	if err := r.Run(t.Context(), f, newJobs("a")); exit.Code(err) != exit.Unplaced || !strings.Contains(err.Error(), "/small") {
		t.Errorf("got %v with exit code %d, want the directory and %d", err, exit.Code(err), exit.Unplaced)
	}
	f.checkCalls(t, "connect", "while", "submit a", "last a", "flush a", "stop a")
}

// TestTasksFillTheDisk: tasks failed before the node had noticed that their outputs fill its disk, and nothing said which disk that was.
func TestTasksFillTheDisk(t *testing.T) {
	for stderr, want := range map[string]bool{"cp: error writing 'out/a': No space left on device": true, "cp: no such file": false} {
		r, _ := newRunner(t, target.Traits{Name: "local", Local: true})
		var printed bytes.Buffer
		r.UI.Stderr = &printed
		f := newFakeTarget(t, sheaf.RunFailed)
		f.failures, f.agent = []sheaf.ErrorGroup{{Count: 1, Example: stderr}}, &localagent.Agent{Dir: "/small", DirVariable: "TMPDIR"}
		err := r.Run(t.Context(), f, newJobs("a"))
		if exit.Code(err) != exit.RunFailed || strings.Contains(printed.String(), "/small") != want {
			t.Errorf("%s: got %v and %q, want a failed run, and the directory = %t", stderr, err, &printed, want)
		}
	}
}

// TestPipelineStartsWhole: all runs are created on hold, with the flags applied, and are released from the last to the first.
func TestPipelineStartsWhole(t *testing.T) {
	r, stdout := newRunner(t, target.StandingTraits)
	r.Detach, r.Jobs = true, 3
	f := newFakeTarget(t, sheaf.RunRunning)
	if err := r.Run(t.Context(), f, newJobs("a", "b")); err != nil {
		t.Fatal(err)
	}
	f.checkCalls(t, "connect", "submit a", "submit b", "release b", "release a", "last b")
	want := ""
	for _, req := range f.submitted {
		want += string(req.ID) + "\n"
		if p := req.Job.Parallelism; !req.Hold || p == nil || p.Constant != r.Jobs {
			t.Errorf("%s: got hold %t and the parallelism %+v, want a hold and %d", req.ID, req.Hold, p, r.Jobs)
		}
	}
	if got := stdout.String(); got != want {
		t.Errorf("got the output %q, want %q", got, want)
	}
}

func TestRejectedPipelineIsWithdrawn(t *testing.T) {
	r, _ := newRunner(t, target.StandingTraits)
	f := newFakeTarget(t, sheaf.RunRunning)
	f.rejected = "b"
	if err := r.Run(t.Context(), f, newJobs("a", "b", "c")); exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), `job "b"`) {
		t.Errorf("got %v, want a usage error that names b", err)
	}
	f.checkCalls(t, "connect", "submit a", "submit b", "stop a", "delete a")
}

// TestUsageErrorsStartNothing: a target may take minutes to start, so the flags are checked before.
func TestUsageErrorsStartNothing(t *testing.T) {
	for want, change := range map[string]func(*Runner, *sheaf.Job){
		"add -secret key=FILE":  func(_ *Runner, j *sheaf.Job) { j.Task.Secrets = []sheaf.TaskSecret{{Name: "key", Env: "KEY"}} },
		"there is no such file": func(r *Runner, _ *sheaf.Job) { r.Secrets = []string{"key=missing"} },
		"would publish to a directory of a node": func(r *Runner, j *sheaf.Job) {
			r.Uploads, j.Publish = true, &sheaf.Publish{To: "file:///out"}
		},
	} {
		r, _ := newRunner(t, temporaryTraits)
		f, jobs := newFakeTarget(t, sheaf.RunSucceeded), newJobs("a")
		change(r, jobs[0])
		if err := r.Run(t.Context(), f, jobs); exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a usage error with %q", err, want)
		}
		f.checkCalls(t)
	}
}
