package command

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// finishedRun is the run with which a recorder responds to every submission.
const finishedRun = "finished"

// recorder is a proxy between a command and an agent. It records all requests, forwards reads, and handles writes itself, so
// that a command line takes milliseconds whatever its job is.
type recorder struct {
	agent *url.URL
	run   sheaf.RunStub
}

// observation is everything that a command line did.
type observation struct {
	cliResult
	requests []string   // sorted, without repetitions
	job      *sheaf.Job // that was submitted
}

type localAddressKey struct{}

// startRecorder starts an agent with a finished run and a standing job, in a new working directory with these files.
func startRecorder(t *testing.T, files map[string]string) *recorder {
	t.Helper()
	startDev(t)
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	t.Chdir(treetest.Write(t, files))
	got := runCLI(t.Context(), "job", "run", "-json", "-id", finishedRun, writeFile(t, "finished.json", `{"name": "finished", "count": 2,
		"task": {"name": "t", "driver": "exec", "config": {"command": "sh", "args": ["-c", "echo a; echo b; echo c >&2; echo d > f"]}},
		"outputs": [{"name": "o", "path": ".", "merge": "none"}]}`))
	r := &recorder{}
	if err := json.Unmarshal([]byte(got.out), &r.run); err != nil || got.code != 0 {
		t.Fatalf("got %+v, %v, want a finished run", got, err)
	}
	standing := writeFile(t, "kept.json", `{"name": "standing", "periodic": {"cron": "0 3 29 2 *"},
		"task": {"name": "t", "driver": "exec", "config": {"command": "true"}}}`)
	if got := runCLI(t.Context(), "job", "run", standing); got.code != 0 {
		t.Fatalf("got %+v, want a standing job", got)
	}
	var err error
	if r.agent, err = url.Parse(os.Getenv("SHEAF_ADDR")); err != nil {
		t.Fatal(err)
	}
	original := runLocalAgent
	t.Cleanup(func() { runLocalAgent = original })
	runLocalAgent = func(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error {
		address := ctx.Value(localAddressKey{}).(string) + "/local"
		if job.Parallelism != nil { // the agent enforces this limit, and the submission has none
			address += fmt.Sprint(job.Parallelism.Constant)
		}
		if opts.Shell != nil {
			address += fmt.Sprint(opts.Shell.Cores)
		}
		c, err := api.New(api.Config{Address: address})
		if err != nil {
			return err
		}
		defer c.Close()
		if opts.Shell != nil { // `agent run` needs its own tasks, so the recorder only sees the job
			if _, err := c.Submit(ctx, api.SubmitRequest{ID: finishedRun, Job: *job}); err != nil {
				return err
			}
			return original(ctx, job, opts, use)
		}
		return use(&localagent.Agent{Client: c})
	}
	return r
}

// volatileValues matches the values that differ between two executions of one command line.
var volatileValues = regexp.MustCompile(`"id":"[A-Za-z0-9_.-]+-[0-9a-z]{10}"|127\.0\.0\.1:\d+`)

var routePrefix = regexp.MustCompile(`^.*?/v1/(region/[^/]+/)?`)

// observe runs a command line against the recorder. $ADDR in an argument stands for its address.
func (r *recorder) observe(t *testing.T, stdin string, args ...string) observation {
	t.Helper()
	var o observation
	var mu sync.Mutex
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	proxy := &httputil.ReverseProxy{
		Transport: transport, Rewrite: func(p *httputil.ProxyRequest) { p.SetURL(r.agent) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		q := req.URL.Query()
		shown := req.URL.Query()
		shown.Del("index")
		shown.Del("wait")
		var submitted struct{ Job *sheaf.Job }
		mu.Lock()
		o.requests = append(o.requests, fmt.Sprint(req.Method, " ", req.URL.Path, "?", shown.Encode(), " ",
			req.Header.Get(api.HeaderToken), " ",
			volatileValues.ReplaceAllString(string(body), "")))
		if req.Method == http.MethodPut && json.Unmarshal(body, &submitted) == nil && submitted.Job != nil {
			o.job = submitted.Job
		}
		mu.Unlock()
		path := routePrefix.ReplaceAllString(req.URL.Path, "/v1/")
		if reply := r.reply(req.Method, path); reply != nil {
			_ = json.NewEncoder(w).Encode(reply)
			return
		}
		q.Del("namespace")
		req.Header.Del(api.HeaderToken)
		req.URL.Path, req.URL.RawPath, req.URL.RawQuery, req.Body = path, "", q.Encode(), io.NopCloser(bytes.NewReader(body))
		proxy.ServeHTTP(w, req)
	}))
	args = slices.Clone(args)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "$ADDR", server.URL)
	}
	t.Setenv("SHEAF_ADDR", server.URL)
	o.cliResult = runCLIWithInput(context.WithValue(t.Context(), localAddressKey{}, server.URL), strings.NewReader(stdin), args...)
	server.CloseClientConnections()
	server.Close()
	slices.Sort(o.requests)
	o.requests = slices.Compact(o.requests)
	return o
}

// reply returns the recorder's own reply to a request, or nil if the agent handles it.
func (r *recorder) reply(method, path string) any {
	switch {
	case path == "/v1/regions":
		return []string{"eu", "us"}
	case path == "/v1/jobs/plan":
		return api.PlanReply{Eligible: 1, Regions: []api.PlanRegion{{Name: "eu"}}}
	case method == http.MethodGet, strings.HasPrefix(path, "/v1/inputs/"), strings.HasSuffix(path, "/diff"):
		return nil
	case path == "/v1/standing":
		return sheaf.Standing{Name: "standing", Namespace: sheaf.DefaultNamespace}
	case path == "/v1/jobs", strings.HasSuffix(path, "/start"):
		return api.SubmitReply{Run: r.run, Created: true}
	}
	return r.run
}
