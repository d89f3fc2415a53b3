package command

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/command/exit"
)

// TestManyRuns: a filter changes the matching runs to which the command applies, goes on after a failure, and never
// starts without an answer.
func TestManyRuns(t *testing.T) {
	var mu sync.Mutex
	changed := map[string]bool{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			if got := r.URL.Query().Get("filter"); got != `name == "a"` {
				t.Errorf("filter is %q", got)
			}
			_, _ = io.WriteString(w,
				`[{"id":"a-1","status":"running"},{"id":"a-2","status":"failed"},{"id":"a-3","status":"pending"},{"id":"a-4","status":"running"}]`)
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
		t.Errorf("without an answer: code %d, %v, changed %v", code, err, changed)
	}
	out, _, err := execute(t, "job", "stop", "-address", s.URL, "-filter", `name == "a"`, "-yes")
	if err == nil || !strings.Contains(err.Error(), "a-3: the token lacks submit-job") || out != "2 runs stopped\n" || len(changed) != 3 ||
		changed["POST a-2"] {
		t.Errorf("printed %q, %v, changed %v", out, err, changed)
	}
	clear(changed)
	out, _, err = execute(t, "job", "delete", "-q", "-address", s.URL, "-filter", `name == "a"`, "-yes")
	if err != nil || out != "a-2\n" || len(changed) != 1 || !changed["DELETE a-2"] {
		t.Errorf("printed %q, %v, changed %v", out, err, changed)
	}
}
