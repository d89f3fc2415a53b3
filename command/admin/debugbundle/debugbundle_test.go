package debugbundle

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
)

// TestBundleReplacesOnlyBundles also checks that a bundle is written although most of its entries are unavailable.
func TestBundleReplacesOnlyBundles(t *testing.T) {
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/agent/self" {
			w.WriteHeader(http.StatusForbidden)
		}
		io.WriteString(w, "{}")
	}))
	defer agent.Close()
	client, err := api.New(api.Config{Address: agent.URL})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	file := filepath.Join(t.TempDir(), "bundle")
	for range 2 {
		if err := Write(t.Context(), client, file, time.Minute); err != nil {
			t.Fatalf("got %v, want a bundle", err)
		}
	}
	if isBundle([]byte("notes")) {
		t.Error("got a text file recognized as a bundle, want it left alone")
	}
}
