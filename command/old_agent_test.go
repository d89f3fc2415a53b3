package command

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
)

// TestOldAgent: commands work with agents of 0.1.0, which do not list the attempts at a partition.
func TestOldAgent(t *testing.T) {
	const partition = `{"index":1,"state":"failed","attempt":2,"failures":2,"losses":0,"node":"d915227a8f64888e","exit_code":1}`
	replies := map[string]string{
		"/v1/partition/r/1":    partition,
		"/v1/job/r/summary":    `{"id":"r","status":"failed"}`,
		"/v1/job/r/partitions": "[" + partition + "]",
		"/v1/job/r/logs":       "first\n",
	}
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reply, ok := replies[r.URL.Path]
		if !ok {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			reply = `{"title":"Not Found","status":404,"code":"not_found","detail":"there is nothing at GET ` + r.URL.Path + `"}`
		}
		if r.URL.Path == "/v1/job/r/logs" && r.URL.Query().Get("attempt") != "1" {
			t.Errorf("got a request for attempt %q, want 1", r.URL.Query().Get("attempt"))
		}
		_, _ = w.Write([]byte(reply))
	}))
	t.Cleanup(agent.Close)
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("SHEAF_ADDR", agent.URL)
	for args, want := range map[string]string{
		"partition status r/1":               "exit code  1",
		"job logs r -partition 1 -attempt 1": "1@d915227a| first",
	} {
		if out, code, err := execute(t, strings.Fields(args)...); err != nil || code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: got %v, %q, want %q", args, err, out, want)
		}
	}
}

// TestErrorsAreRecognizedByClass: the remedies for a lost output and for an agent without regions do not depend on the agent's wording.
func TestErrorsAreRecognizedByClass(t *testing.T) {
	const manifest = `{"output":"o","path":"f","size":1,"sha256":"","mode":420,"parts":[{"partition":0,"attempt":1,"size":1}]}` + "\n"
	run := fmt.Sprintf(`{"id":"r","status":"succeeded","result_sha":"%x","job":{"outputs":[{"name":"o"}]}}`,
		sha256.Sum256([]byte(manifest)))
	replies := map[string]string{"/v1/job/r": run, "/v1/job/r/summary": run, "/v1/job/r/results": manifest, "/v1/job/r/records": ""}
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reply, ok := replies[r.URL.Path]
		if !ok {
			field := ""
			if strings.HasPrefix(r.URL.Path, "/v1/region/mars/") {
				field = "region"
			}
			w.WriteHeader(http.StatusNotFound)
			reply = fmt.Sprintf(`{"code":"not_found","detail":"any message","field":%q,"hint":"any hint"}`, field)
		}
		io.WriteString(w, reply)
	}))
	defer agent.Close()
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("SHEAF_ADDR", agent.URL)
	wantExit(t, exit.Usage, "`agent job retry -lost r`", "job", "results", "r", "-o", t.TempDir())
	wantExit(t, exit.Usage, "knows no other regions", "region", "list")
	wantExit(t, exit.Usage, "any message", "region", "list", "-region", "mars")
}
