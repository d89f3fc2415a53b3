package containerd_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// offlineDriver returns a driver that connects only to the given mock servers. Any other address that passes the guard
// fails the test and is never dialed.
func offlineDriver(t *testing.T, mocks ...string) *containerd.Driver {
	d := impatient()
	containerd.BeforeDial(d, func(address string) error {
		if slices.Contains(mocks, address) {
			return nil
		}
		t.Errorf("got a dial of %s, want only %v", address, mocks)
		return errors.New("not a mock of this test")
	})
	return d
}

func wantInvalidImage(t *testing.T, image string, err error) {
	t.Helper()
	if e, ok := errors.AsType[*sheaf.Error](err); !ok || e.Class != sheaf.Invalid || e.Field != "config.image" || e.Hint == "" {
		t.Errorf("%s: got %v, want an invalid config.image", image, err)
	}
}

// TestLinkLocalRegistry: clouds serve credentials at link-local addresses, so no request may go there.
func TestLinkLocalRegistry(t *testing.T) {
	redirect := httptest.NewServer(http.RedirectHandler("http://169.254.7.7/private", http.StatusTemporaryRedirect))
	defer redirect.Close()
	host := redirect.Listener.Addr().String()
	for _, image := range []string{"169.254.7.7/x:1", host + "/x:1"} {
		wantInvalidImage(t, image, prepareWith(t, offlineDriver(t, host), image, &driverpb.PrepareRequest{}).err)
	}
}
