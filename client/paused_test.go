package client

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source/https"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// TestThrottlingHost: a web server asks a node to come back in an hour. Other runs still get the disk meanwhile,
// and a cancelled run releases its capacity immediately.
func TestThrottlingHost(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	defer s.Close()
	waiting := 2*runtime.GOMAXPROCS(0) + 1 // more than may use the disk concurrently
	l := newFakeLeader(t)
	l.start(l.config(withSpy, func(c *Config) {
		c.Slots, c.Resources.CPU = 0, 100*(waiting+1)
		c.Web = []https.Host{{Pattern: "127.0.0.1", Private: true,
			CAs: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})}}
	}))
	l.run("far", spyJob(nil, func(j *sheaf.Job) {
		j.Inputs = []sheaf.Input{{Name: "in", Source: s.URL + "/a.csv", Mount: "/in"}}
	}), waiting)
	l.run("near", spyJob(nil, func(j *sheaf.Job) {
		j.Inputs = []sheaf.Input{{Name: "in", Source: "file://" + t.TempDir(), Mount: "/in"}}
	}), 1)
	l.run("all", spyJob(nil, func(j *sheaf.Job) { j.Task.Resources.CPU = 100 * (waiting + 1) }), 1)
	l.assign("far", 0, uint32(waiting), 1)
	l.waitFor("the pause is reported", func() bool { return len(l.heartbeat.GetPauses()) == 1 })
	if p := l.heartbeat.Pauses[0]; p.Host != strings.TrimPrefix(s.URL, "https://") || p.WaitMs < 3000_000 ||
		p.Reason != "429 Too Many Requests" {
		t.Errorf("got pause %v, want an hour for the host's 429", p)
	}
	l.assign("near", 0, 1, 1)
	if r := l.result("near.0.1"); r.outcome != sheaf.OutcomeSucceeded {
		t.Errorf("got %v %v, want success", r.failure, r.text)
	}
	l.send(&wire.FromServer{Body: &wire.FromServer_Kill{Kill: executions("far", wire.Kind_KIND_PARTITION, 0, uint32(waiting), 1)}})
	l.assign("all", 0, 1, 1) // takes the whole node
	if r := l.result("all.0.1"); r.outcome != sheaf.OutcomeSucceeded {
		t.Errorf("got %v %v, want success", r.failure, r.text)
	}
}
