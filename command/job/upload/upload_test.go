//go:build unix

package upload

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// TestOutages has a server fail a pack after it has read it, as one does that loses the leadership meanwhile.
func TestOutages(t *testing.T) {
	for failure, retried := range map[*sheaf.Error]bool{
		sheaf.NotLeader.New("failed"): true, sheaf.Unavailable.New("failed"): true, sheaf.TimedOut.New("failed"): true,
		sheaf.TooLarge.New("failed"): false, sheaf.Denied.New("failed"): false, sheaf.Invalid.New("failed"): false,
		sheaf.Invalid.New("the node was purged").WithField("node"): true,
	} {
		var puts atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			var reply any = api.UploadReply{Missing: []api.MissingPack{{Node: "node"}}}
			switch isPack := r.URL.Path == "/v1/uploads/pack"; {
			case isPack && puts.Add(1) == 1:
				w.WriteHeader(http.StatusServiceUnavailable)
				reply = failure
			case isPack:
				reply = api.Pack{}
			case puts.Load() > 1:
				reply = api.UploadReply{URL: "done"}
			}
			_ = json.NewEncoder(w).Encode(reply)
		}))
		t.Cleanup(server.Close)
		client, err := api.New(api.Config{Address: server.URL})
		must(t, err)
		t.Cleanup(client.Close)
		_, err = Send(t.Context(), client, Tree{Root: writeTree(t, map[string]string{"f": "x"})}, nil)
		if retried && err != nil || !retried && sheaf.ClassOf(err) != failure.Class {
			t.Errorf("%s: got the error %v, want a retry: %t", failure.Class, err, retried)
		}
	}
}
