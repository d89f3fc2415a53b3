package api

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/stall"
	"github.com/sheaf-run/agent/sheaf"
)

// A proxy or tunnel may keep a connection open and pass nothing on. So a request ends when the agent has been silent for longer than its
// route explains. Only time spent waiting for the agent counts.

const (
	// silenceLimit applies to ordinary requests, on top of the wait of a blocking read.
	silenceLimit = time.Minute
	// agentDefaultWait is the wait of a blocking read that names none.
	agentDefaultWait = time.Minute
	// missedHeartbeats is how many heartbeats a stream may miss.
	missedHeartbeats = 3
	// usualHeartbeat is assumed if a proxy has dropped HeaderHeartbeat.
	usualHeartbeat = 10 * time.Second
)

// heartbeatRoutes stream a line at least once in an interval.
var heartbeatRoutes = []string{"job/*/ended", "events", "agent/monitor"}

// silentRoutes may work for any time without a byte: they list or fetch inputs, or pass over the whole state. So may a log that is
// followed.
var silentRoutes = []string{
	"inputs/preview", "partition/*/*/checkout", "standing/*/start", "operator/snapshot", "secrets/reseal", "agent/pprof/*",
}

// isRoute reports whether the path of a request is one of some routes, in any region.
func isRoute(routes []string, u *url.URL) bool {
	_, route, _ := strings.Cut(u.EscapedPath(), "/v1/")
	if inRegion, ok := strings.CutPrefix(route, "region/"); ok {
		_, route, _ = strings.Cut(inRegion, "/")
	}
	return slices.ContainsFunc(routes, func(pattern string) bool {
		matches, _ := path.Match(pattern, route) // the patterns are valid
		return matches
	})
}

// silenceGuard is the transport of a Client.
type silenceGuard struct {
	*http.Transport
}

// RoundTrip implements http.RoundTripper.
func (g *silenceGuard) RoundTrip(req *http.Request) (*http.Response, error) {
	query, hasHeartbeats := req.URL.Query(), isRoute(heartbeatRoutes, req.URL)
	t := stall.Transport{Base: g.Transport, Limit: silenceLimit, LimitsHeader: true}
	switch {
	case hasHeartbeats:
		t.BodyLimit = g.streamLimit
	case query.Has("follow") || isRoute(silentRoutes, req.URL):
		return g.Transport.RoundTrip(req)
	case query.Has("index"):
		wait, err := time.ParseDuration(query.Get("wait"))
		if err != nil {
			wait = agentDefaultWait
		}
		t.Limit += wait
	}
	resp, err := t.RoundTrip(req)
	if err != nil {
		g.noteSilence(err)
		return nil, err
	}
	resp.Body = &guardedBody{ReadCloser: resp.Body, guard: g}
	return resp, nil
}

func (g *silenceGuard) streamLimit(resp *http.Response) time.Duration {
	interval, err := time.ParseDuration(resp.Header.Get(HeaderHeartbeat))
	if err != nil || interval <= 0 {
		interval = usualHeartbeat
	}
	return missedHeartbeats * max(interval, time.Second) // a busy agent sends shorter ones late
}

// noteSilence reports whether err is a silence. It then drops the idle connections, which probably share the fate of the silent one.
func (g *silenceGuard) noteSilence(err error) bool {
	if !isSilence(err) {
		return false
	}
	g.CloseIdleConnections()
	return true
}

func isSilence(err error) bool {
	_, ok := errors.AsType[*stall.Error](err)
	return ok
}

// guardedBody makes a silence in a response an error of class Unavailable.
type guardedBody struct {
	io.ReadCloser
	guard *silenceGuard
}

func (b *guardedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if !b.guard.noteSilence(err) {
		return n, err
	}
	return n, sheaf.Unavailable.New("read the agent's response").WithCause(err).WithHint(sheaf.HintTryAgain)
}
