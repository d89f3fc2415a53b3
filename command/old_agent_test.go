package command

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestEarlierAgent: commands work with agents of earlier versions, which do not list the attempts at a partition.
func TestEarlierAgent(t *testing.T) {
	const partition = `{"index":1,"state":"failed","attempt":2,"failures":2,"losses":0,"node":"d915227a8f64888e","exit_code":1}`
	answers := map[string]string{
		"/v1/partition/r/1":    partition,
		"/v1/job/r/summary":    `{"id":"r","status":"failed"}`,
		"/v1/job/r/partitions": "[" + partition + "]",
		"/v1/job/r/logs":       "first\n",
	}
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, ok := answers[r.URL.Path]
		if !ok {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			answer = `{"title":"Not Found","status":404,"code":"not_found","detail":"there is nothing at GET ` + r.URL.Path + `"}`
		}
		if r.URL.Path == "/v1/job/r/logs" && r.URL.Query().Get("attempt") != "1" {
			t.Errorf("the command reads the log of attempt %q", r.URL.Query().Get("attempt"))
		}
		_, _ = w.Write([]byte(answer))
	}))
	t.Cleanup(agent.Close)
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("SHEAF_ADDR", agent.URL)
	for args, want := range map[string]string{
		"partition status r/1":               "exit code  1",
		"job logs r -partition 1 -attempt 1": "1@d915227a| first",
	} {
		if out, code, err := execute(t, strings.Fields(args)...); err != nil || code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: %v, %q, want %q", args, err, out, want)
		}
	}
}
