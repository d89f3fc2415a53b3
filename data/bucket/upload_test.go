package bucket

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
)

func TestCheckWritableAfterLostReply(t *testing.T) {
	service, direct := openService(t)
	if _, err := direct.BeginProbe(t.Context(), probeName+"s"); err != nil {
		t.Fatal(err)
	}
	var hasLostReply atomic.Bool
	b := openEndpoint(t, service.Proxy(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPost && !hasLostReply.Swap(true) {
			service.Forwarder().ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		return false
	}))
	if err := b.CheckWritable(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, want := service.IncompleteUploads(t, "lake"), []string{"out/" + probeName + "s"}; !slices.Equal(got, want) {
		t.Errorf("got the uploads %q, want %q", got, want)
	}
}
