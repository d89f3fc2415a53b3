package containerd_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// offlineDriver returns a driver that connects only to the given mock servers. Any other address that passes the guard
// fails the test and is never dialed.
func offlineDriver(t *testing.T, mocks ...string) *containerd.Driver {
	d := driverWithoutRetries()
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

// TestForeignLayers: the URLs of a layer bypassed the address guard.
func TestForeignLayers(t *testing.T) {
	m := newRegistry(t, httptest.NewServer)
	_, port, _ := net.SplitHostPort(m.host)
	// The guard rejects the unspecified address too, and without the guard it leads only to the mock.
	forbidden := "http://0.0.0.0:" + port + "/layer"
	for _, c := range []struct {
		url               string
		inRegistry, valid bool
	}{
		{m.URL + "/layer", false, true},
		{m.URL + "/missing", true, true},
		{"ftp://" + m.host + "/layer", true, true},
		{forbidden, false, false},
		{m.URL + "/redirect", false, false},
	} {
		layer, err := random.Layer(64, types.DockerLayer)
		if err != nil {
			t.Fatal(err)
		}
		addendum := mutate.Addendum{Layer: layer, URLs: []string{c.url}}
		img, err := mutate.Append(tinyImage(t, "app", runtime.GOARCH), addendum)
		if err != nil {
			t.Fatal(err)
		}
		digest, _ := layer.Digest() // it is in memory
		m.set("", func(w http.ResponseWriter, r *http.Request) bool {
			switch {
			case r.URL.Path == "/layer":
				blob, _ := layer.Compressed()
				_, _ = io.Copy(w, blob)
			case r.URL.Path == "/redirect":
				http.Redirect(w, r, forbidden, http.StatusFound)
			case r.URL.Path == "/missing", strings.HasSuffix(r.URL.Path, digest.Hex) && !c.inRegistry:
				http.NotFound(w, r)
			default:
				return false
			}
			return true
		})
		got := prepareWith(t, offlineDriver(t, m.host), m.push(img), &driverpb.PrepareRequest{})
		if !c.valid {
			wantInvalidImage(t, c.url, got.err)
		} else if got.err != nil {
			t.Errorf("%s: got %v, want the image", c.url, got.err)
		}
	}
}
