package progress

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// TestWatchKeepsItsRun: `job wait NAME` ended with the outcome of a newer run of that job.
func TestWatchKeepsItsRun(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		run := sheaf.RunStub{ID: "report-2", Status: sheaf.RunSucceeded}
		switch {
		case requests.Add(1) == 1:
			run = sheaf.RunStub{ID: "report-1", Status: sheaf.RunRunning}
		case strings.Contains(r.URL.Path, "report-1"):
			run = sheaf.RunStub{ID: "report-1", Status: sheaf.RunFailed}
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(sheaf.RunSummary{RunStub: run})
	}))
	defer server.Close()
	client, err := api.New(api.Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	got, err := Watch(t.Context(), &output.UI{Stderr: io.Discard}, client, "report")
	if err != nil || got.ID != "report-1" {
		t.Errorf("got %s, %v, want report-1", got.ID, err)
	}
}
