package api_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// closedAddress returns an address at which no agent listens.
func closedAddress(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

// leaderlessAgent is an agent that cannot reach a leader.
func leaderlessAgent(w http.ResponseWriter, _ *http.Request) {
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = io.WriteString(w, `{"status":503,"code":"unavailable","detail":"the servers have no leader at present"}`)
}

// crashingAgent is an agent that dies when a request has reached it.
func crashingAgent(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func serve(t *testing.T, h http.Handler) string {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

func TestFailover(t *testing.T) {
	ctx := context.Background()
	for name, first := range map[string]string{
		"down": closedAddress(t), "without a leader": serve(t, http.HandlerFunc(leaderlessAgent)),
		"killed": serve(t, http.HandlerFunc(crashingAgent)),
	} {
		t.Run(name, func(t *testing.T) {
			second := &fakeAgent{}
			url := serve(t, second)
			client, err := api.New(api.Config{Address: " " + first + " ," + url})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			if _, err := client.Regions(ctx); err != nil {
				t.Fatal(err)
			}
			if client.Address() != url {
				t.Errorf("got address %s, want %s", client.Address(), url)
			}
			if err := client.PutPolicy(ctx, "p", api.PolicyRequest{}); err != nil {
				t.Error(err)
			}
			if len(second.got) != 2 {
				t.Errorf("second agent: got %q, want 2 requests", second.got)
			}
		})
	}
}

// TestOnlyIdempotentRequestsAreRetried: a request that may have had its effect is not repeated, unless that changes nothing.
func TestOnlyIdempotentRequestsAreRetried(t *testing.T) {
	ctx := context.Background()
	for _, c := range []struct {
		first string
		want  int // requests that reach the second agent
	}{{closedAddress(t), 2}, {serve(t, http.HandlerFunc(crashingAgent)), 0}, {serve(t, http.HandlerFunc(leaderlessAgent)), 0}} {
		second := &fakeAgent{}
		url := serve(t, second)
		for _, change := range []func(*api.Client) error{
			func(c *api.Client) error { return c.AcceptRegion(ctx, "eu") },
			func(c *api.Client) error {
				_, err := c.RestoreSnapshot(ctx, io.MultiReader(strings.NewReader("once")), false)
				return err
			},
		} {
			client, err := api.New(api.Config{Address: c.first + "," + url})
			if err != nil {
				t.Fatal(err)
			}
			if err := change(client); (err == nil) != (c.want > 0) {
				t.Errorf("%s: got %v, want success: %t", c.first, err, c.want > 0)
			}
			client.Close()
		}
		if len(second.got) != c.want {
			t.Errorf("%s: second agent got %q, want %d requests", c.first, second.got, c.want)
		}
	}
}

func TestAllAgentsDown(t *testing.T) {
	one, two := closedAddress(t), closedAddress(t)
	client, err := api.New(api.Config{Address: one + "," + two})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, err = client.Regions(context.Background())
	if sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(err.Error(), one) || !strings.Contains(err.Error(), two) {
		t.Errorf("got %v, want Unavailable with both addresses", err)
	}
	for _, invalid := range []string{"a,ftp://b", "http://", ","} {
		if _, err := api.New(api.Config{Address: invalid}); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%q: got %v, want Invalid", invalid, err)
		}
	}
}

// TestNamesInPaths: every name reaches the agent as it is.
func TestNamesInPaths(t *testing.T) {
	a := &fakeAgent{}
	client, err := api.New(api.Config{Address: serve(t, a) + "/below/"})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for _, name := range []string{"a{b}", "50%", "a/b", "ü ?#"} {
		if err := client.PutPolicy(context.Background(), name, api.PolicyRequest{}); err != nil {
			t.Error(err)
		}
		if got, want := a.got[len(a.got)-1], "PUT /below/v1/acl/policy/"+name; !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
