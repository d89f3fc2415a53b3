package command

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
)

// A submission whose reply was lost with the leader was not repeated, and typing it again ran the job twice.
func TestLostSubmissionIsRepeatedOnce(t *testing.T) {
	startDev(t)
	agent := os.Getenv("SHEAF_ADDR")
	problem := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status); io.WriteString(w, body) }
	}
	for name, dropReply := range map[string]http.HandlerFunc{
		"leader": problem(503,
			`{"code":"unavailable","detail":"forward the request","hint":"it may have been done: asking again is safe"}`),
		"timeout":    problem(504, `{"code":"timed_out","detail":"the servers did not answer in time"}`),
		"connection": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		var lost atomic.Bool
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			out, _ := http.NewRequest(r.Method, agent+r.URL.RequestURI(), bytes.NewReader(body))
			out.Header, out.Close = r.Header, true
			resp, err := http.DefaultClient.Do(out)
			if err != nil {
				t.Error(err)
				return
			}
			defer resp.Body.Close()
			if r.Method == http.MethodPut && !lost.Swap(true) {
				dropReply(w, r)
				return
			}
			w.WriteHeader(resp.StatusCode)
			io.Copy(w, resp.Body)
		}))
		job := writeFile(t, t.TempDir()+"/job.hcl", "job \""+name+"\" {\ncount = 1\ntask \"t\" {\ndriver = \"mock\"\n}\n}\n")
		got := runCLI(t.Context(), "job", "run", "-address", proxy.URL, "-detach", job)
		proxy.Close()
		if runs := runCLI(t.Context(), "job", "list", "-q").out; got.code != 0 || strings.Count(runs, name) != 1 {
			t.Errorf("%s: got %+v and the runs %q, want success and one run", name, got, runs)
		}
	}
}
