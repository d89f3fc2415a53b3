package command

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
)

// TestBulkStopAndDelete: a filter changes the matching runs to which the command applies, continues after a failure, and never starts
// without confirmation.
func TestBulkStopAndDelete(t *testing.T) {
	var mu sync.Mutex
	changed := map[string]bool{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			if got := r.URL.Query().Get("filter"); got != `name == "a"` {
				t.Errorf("got filter %q, want that of the flag", got)
			}
			_, _ = io.WriteString(w,
				`[{"id":"a-1","status":"running"},{"id":"a-2","status":"failed"},`+
					`{"id":"a-3","status":"pending"},{"id":"a-4","status":"running"}]`)
			return
		}
		id := strings.Split(r.URL.Path, "/")[3]
		mu.Lock()
		defer mu.Unlock()
		changed[r.Method+" "+id] = true
		if id == "a-3" {
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, `{"code":"denied","detail":"the token lacks submit-job"}`)
			return
		}
		fmt.Fprintf(w, `{"id":%q,"status":"cancelled"}`, id)
	}))
	defer s.Close()
	t.Setenv("SHEAF_TOKEN", "none")
	_, code, err := execute(t, "job", "stop", "-address", s.URL, "-filter", `name == "a"`)
	if code != exit.Usage || len(changed) != 0 {
		t.Errorf("without confirmation: got exit code %d, %v and changes %v, want a usage error and none", code, err, changed)
	}
	out, _, err := execute(t, "job", "stop", "-address", s.URL, "-filter", `name == "a"`, "-yes")
	if err == nil || !strings.Contains(err.Error(), "a-3: the token lacks submit-job") || out != "2 runs stopped\n" || len(changed) != 3 ||
		changed["POST a-2"] {
		t.Errorf("got %q, %v and changes %v, want two stopped runs and one error", out, err, changed)
	}
	clear(changed)
	out, _, err = execute(t, "job", "delete", "-q", "-address", s.URL, "-filter", `name == "a"`, "-yes")
	if err != nil || out != "a-2\n" || len(changed) != 1 || !changed["DELETE a-2"] {
		t.Errorf("got %q, %v and changes %v, want only a-2 deleted", out, err, changed)
	}
}

// TestWorkflowEngineCommands: an engine polls for one word, and cancels all its runs, of which retention may have deleted some.
func TestWorkflowEngineCommands(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id := strings.Split(r.URL.Path, "/")[3]; id != "gone" {
			fmt.Fprintf(w, `{"id":%q,"status":%[1]q}`, id)
			return
		}
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"code":"not_found","detail":"no such run"}`)
	}))
	defer s.Close()
	t.Setenv("SHEAF_TOKEN", "none")
	for command, want := range map[string]struct {
		out  string
		code int
	}{
		"status -brief pending":       {"running\n", exit.OK},
		"status -brief merging":       {"running\n", exit.OK},
		"status -brief succeeded":     {"success\n", exit.OK},
		"status -brief failed":        {"failed\n", exit.OK},
		"status -brief cancelled":     {"failed\n", exit.OK},
		"status -brief -watch failed": {"failed\n", exit.RunFailed},
		"status -brief gone":          {"", exit.Usage},
		"stop a b c":                  {"3 runs stopped\n", exit.OK},
		"stop -q a gone c":            {"a\nc\n", exit.Usage},
		"stop a last":                 {"", exit.Usage},
		"stop":                        {"", exit.Usage},
	} {
		out, code, err := execute(t, strings.Fields("job "+command+" -address "+s.URL)...)
		if out != want.out || code != want.code {
			t.Errorf("job %s: got %q, exit code %d (%v), want %q and %d", command, out, code, err, want.out, want.code)
		}
	}
}
