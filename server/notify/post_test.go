package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

var sample = &state.Notification{
	Number: 7, Event: sheaf.NotifyFailed, Namespace: "default", Job: "thumbs", URLSecret: "hook", Run: "thumbs-1", Generation: 1,
	Status:  sheaf.RunFailed,
	Message: "1 of 2 partitions failed", Counts: sheaf.PartitionCounts{Total: 2, Succeeded: 1, Failed: 1}, StartedMs: 1_000,
	EndedMs: 61_000,
}

// TestPost: the request has the notification, a stable ID, and a signature that the receiver can check.
func TestPost(t *testing.T) {
	var got *http.Request
	var body []byte
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		got = r
		body, _ = io.ReadAll(r.Body)
	}))
	defer receiver.Close()
	p := poster(t, "http://127.0.0.1:*")
	message := Message(state.Cluster{ID: "c", Region: "here"}, "", sample)
	if err := p.Post(t.Context(), secret(receiver.URL+"/T0/x\n"), secret("s3cret\n"), message, time.Unix(1700000000, 0)); err != nil {
		t.Fatal(err)
	}
	var m sheaf.Notification
	if err := json.Unmarshal(body, &m); err != nil {
		t.Fatal(err)
	}
	if m.ID != message.ID || m.Run != "thumbs-1" || m.Counts.Failed != 1 || m.Path != "/v1/job/thumbs-1" ||
		!m.Ended.Equal(time.UnixMilli(61_000)) || m.Scheduled != nil {
		t.Errorf("got body %s, want the fields of %+v", body, message)
	}
	if h := got.Header; got.URL.Path != "/T0/x" || h.Get("webhook-id") != m.ID || h.Get("webhook-timestamp") != "1700000000" ||
		h.Get("webhook-signature") != Sign([]byte("s3cret"), m.ID, 1700000000, body) {
		t.Errorf("got a request to %s with %v, want /T0/x with ID, timestamp and signature", got.URL, h)
	}
	retried := *sample
	retried.Number, retried.LastError = 99, "status 500"
	other := *sample
	other.Generation = 2
	if Message(state.Cluster{ID: "c"}, "", &retried).ID != m.ID || Message(state.Cluster{ID: "c"}, "", &other).ID == m.ID {
		t.Error("got an unstable or ambiguous ID, want one per event")
	}
}

// TestSign compares with the example of Standard Webhooks, whose libraries receivers use.
func TestSign(t *testing.T) {
	got := Sign([]byte("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"), "msg_p5jXN8AQM9LWM0D4loKWxJek", 1614265330,
		[]byte(`{"test": 2432232314}`))
	if want := "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestPostIsBounded: a receiver, or the owner of its name, must not redirect notifications or block a server.
func TestPostIsBounded(t *testing.T) {
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("got a request at the redirect's target, want none")
	}))
	defer elsewhere.Close()
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, elsewhere.URL, http.StatusTemporaryRedirect)
		case "/busy":
			w.WriteHeader(http.StatusServiceUnavailable)
		case "/endless":
			for r.Context().Err() == nil {
				if _, err := w.Write(make([]byte, 4096)); err != nil {
					return
				}
			}
		case "/broken":
			c, _, _ := w.(http.Hijacker).Hijack()
			c.Close()
		}
	}))
	defer receiver.Close()
	_, port, _ := net.SplitHostPort(strings.TrimPrefix(receiver.URL, "http://"))
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closed.Close()
	p := poster(t, "http://127.0.0.1:*", "https://127.0.0.1:*", "http://hooks.example.com:*")
	for url, want := range map[string]string{
		receiver.URL + "/moved":                  "it answered with status 307, and redirects are not followed",
		receiver.URL + "/busy":                   "it answered with status 503",
		receiver.URL + "/endless":                "",
		receiver.URL + "/broken":                 "the connection failed",
		"https://127.0.0.1:" + port + "/x":       "it does not speak TLS",
		"http://hooks.example.com:" + port + "/": errInternal.Error(), // the resolver below returns the loopback address
		"http://" + closed.Addr().String():       "it refused the connection",
		"http://none.example.com/":               errHost.Msg,
	} {
		err := p.Post(t.Context(), secret(url), sheaf.Secret{}, Message(state.Cluster{}, "", sample), time.Now())
		got := ""
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", url, got, want)
		}
	}
}

// TestPostThroughProxy: servers that reach the internet only through HTTPS_PROXY delivered nothing.
func TestPostThroughProxy(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer proxy.Close()
	t.Setenv("HTTPS_PROXY", proxy.URL)
	t.Setenv("HTTP_PROXY", proxy.URL)
	t.Setenv("NO_PROXY", "direct.test")
	p := poster(t, "chat.test", "direct.test", "*.any.test", "http://plain.test", "loopback.test")
	loopback := p.resolve
	p.resolve = func(ctx context.Context, network, name string) ([]netip.Addr, error) {
		if name == "loopback.test" {
			return loopback(ctx, network, name)
		}
		return nil, &net.DNSError{IsNotFound: true}
	}
	for url, want := range map[string]string{
		"https://chat.test/x":     "the proxy in HTTPS_PROXY responded with status 403",
		"https://direct.test/x":   "its name was not found",
		"https://a.any.test/x":    "its name was not found",
		"http://plain.test/x":     "its name was not found",
		"https://loopback.test/x": errInternal.Error(),
	} {
		if err := p.Post(t.Context(), secret(url), sheaf.Secret{}, sheaf.Notification{}, time.Now()); fmt.Sprint(err) != want {
			t.Errorf("%s: got %v, want %s", url, err, want)
		}
	}
	proxy.Close()
	err := p.Post(t.Context(), secret("https://chat.test/x"), sheaf.Secret{}, sheaf.Notification{}, time.Now())
	if want := "the proxy in HTTPS_PROXY cannot be reached"; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func secret(s string) sheaf.Secret { return sheaf.NewSecret([]byte(s)) }

// poster returns a poster for which every name resolves to the loopback address.
func poster(t *testing.T, hosts ...string) *Poster {
	t.Helper()
	h, err := ParseHosts(hosts)
	if err != nil {
		t.Fatal(err)
	}
	p := NewPoster(h)
	p.resolve = func(context.Context, string, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
	}
	t.Cleanup(p.Close)
	return p
}
