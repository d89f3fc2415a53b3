package orphan

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/request/requesttest"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/target/unfinished"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// newEnv connects to an agent that knows no run. requests returns the method and path of those that it has got since the last call.
func newEnv(t *testing.T) (env target.Env, stderr *bytes.Buffer, requests func() []string) {
	log := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		log <- r.Method + " " + r.URL.Path
		w.WriteHeader(http.StatusNotFound)
		_ = json.NewEncoder(w).Encode(sheaf.NotFound.New("no such run"))
	}))
	t.Cleanup(server.Close)
	env.UI, _, stderr = requesttest.NewUI()
	env.Conn = &connection.Settings{Flags: api.Config{Address: server.URL, Token: "test", Region: "east"}}
	return env, stderr, func() (lines []string) {
		for len(log) > 0 {
			lines = append(lines, <-log)
		}
		return lines
	}
}

// newState returns a state directory with one file.
func newState(t *testing.T, name, content string) *statedir.Dir {
	t.Helper()
	state := &statedir.Dir{Path: t.TempDir()}
	if err := os.WriteFile(filepath.Join(state.Path, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return state
}

// In another namespace, a run that is missing may not have ended.
func TestStopEarlier(t *testing.T) {
	for _, c := range []struct {
		namespace string
		want      []string
		warnings  int
	}{
		{"same", []string{"POST /v1/region/east/job/second/stop", "POST /v1/region/east/job/first/stop"}, 0},
		{"other", []string{"GET /v1/region/east/job/second/summary", "GET /v1/region/east/job/first/summary"}, 2},
	} {
		env, stderr, requests := newEnv(t)
		state := newState(t, "unfinished", `{"ids":["incomplete"`)
		killed := unfinished.Open(state)
		target.StopUnfinished(t.Context(), env, killed, "same")
		for _, id := range []sheaf.RunID{"first", "second"} {
			if err := killed.Add(id); err != nil {
				t.Fatal(err)
			}
		}
		env.Conn.Flags.Region = "west"
		target.StopUnfinished(t.Context(), env, unfinished.Open(state), c.namespace)
		if got := requests(); !slices.Equal(got, c.want) {
			t.Errorf("%s namespace: got %q, want %q", c.namespace, got, c.want)
		}
		if got := strings.Count(stderr.String(), "may continue"); got != c.warnings {
			t.Errorf("%s namespace: got %q, want %d warnings", c.namespace, stderr, c.warnings)
		}
	}
}

func TestRunInPlaceStaysUntilItIsCleared(t *testing.T) {
	const run = `{"Run":"old","Region":"east","Staging":"staging","KeepReplaced":true}`
	want := unfinished.InPlaceRun{Run: "old", Region: "east", Staging: "staging", KeepReplaced: true}
	for name, content := range map[string]string{"unfinished": `{"in_place":` + run + `}`, "orphan": run} { // the second is that of 0.3.0
		env, _, _ := newEnv(t)
		state := newState(t, name, content)
		tracker := unfinished.Open(state)
		target.StopUnfinished(t.Context(), env, tracker, "")
		if err := tracker.Add("new"); err != nil {
			t.Fatal(err)
		}
		tracker.Clear()
		tracker = unfinished.Open(state)
		if got, ids := tracker.InPlace(), tracker.Reset(unfinished.Runs{}).IDs; got == nil || *got != want || len(ids) > 0 {
			t.Errorf("%s: got %+v and the runs %q, want only %+v", name, got, ids, want)
		}
		tracker.ClearInPlace()
		if got, err := os.ReadDir(state.Path); len(got) > 0 || err != nil {
			t.Errorf("%s: got %v and %v after ClearInPlace, want no files", name, got, err)
		}
	}
}

func TestDryRunLeavesOrphanAlone(t *testing.T) {
	env, stderr, requests := newEnv(t)
	state := newState(t, "unfinished", `{"in_place":{"Run":"old"}}`)
	req := &request.Request{Output: request.Output{DryRun: true}}
	if err := Adopt(t.Context(), env, req, &resume.Earlier{Dir: state}); err != nil {
		t.Fatal(err)
	}
	if got := requests(); len(got) > 0 {
		t.Errorf("got %q, want no requests", got)
	}
	if unfinished.Open(state).InPlace() == nil {
		t.Error("got no record, want it kept for the next command")
	}
	if want := "run old has outlived its command"; !strings.Contains(stderr.String(), want) {
		t.Errorf("got %q, want %q in it", stderr, want)
	}
}
