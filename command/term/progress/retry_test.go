package progress

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
)

// TestOutageDoesNotCount: a command with -on cluster gave up after a minute, and dropped the results of its run.
func TestOutageDoesNotCount(t *testing.T) {
	var probes atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if probes.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, "[]")
	}))
	defer server.Close()
	client, err := api.New(api.Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	expired := func() *Retrier { return &Retrier{failingSince: time.Now().Add(-2 * retryTimeout)} }
	if expired().Again(t.Context()) {
		t.Error("got another attempt after the timeout, want none")
	}
	ctx, stop := OutlastOutages(t.Context(), &output.UI{Stderr: io.Discard}, client)
	stop() // only its messages
	if !expired().Again(ctx) {
		t.Error("got no attempt after an outage, want one")
	}
	if expired().Again(ctx) {
		t.Error("got another attempt although the cluster responds, want none")
	}
}
