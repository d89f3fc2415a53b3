package agent

import (
	"time"

	"github.com/sheaf-run/agent/agent/httpapi"
	"github.com/sheaf-run/agent/sheaf"
)

// HTTPConfig limits how much callers of the HTTP API can use of the agent. Settings left out have the defaults of
// httpapi.Limits.
type HTTPConfig struct {
	MaxConnections int    `hcl:"max_connections,optional"`             // 8192, or a quarter of the limit on open files
	MaxPerAddress  int    `hcl:"max_connections_per_address,optional"` // 1024, or a quarter of the default max_connections
	MaxWaits       int    `hcl:"max_waits,optional"`                   // concurrent blocking reads and streams; 4096
	HeaderTimeout  string `hcl:"header_timeout,optional"`              // 10s
	Heartbeat      string `hcl:"heartbeat,optional"`                   // interval on idle streams; 10s
}

// limits returns the configured limits, checked.
func (h *HTTPConfig) limits() (httpapi.Limits, error) {
	if h == nil {
		h = &HTTPConfig{}
	}
	l := httpapi.Limits{Files: openFiles(), Connections: h.MaxConnections, PerAddress: h.MaxPerAddress, Waits: h.MaxWaits}
	for _, n := range []struct {
		name  string
		value int
	}{{"max_connections", h.MaxConnections}, {"max_connections_per_address", h.MaxPerAddress}, {"max_waits", h.MaxWaits}} {
		if n.value < 0 || n.value > 1_000_000 {
			return l, sheaf.Invalid.Errorf("http.%s is %d", n.name, n.value).WithField("http." + n.name).WithLimit("1 to 1000000")
		}
	}
	for _, d := range []struct {
		name, text string
		into       *time.Duration
	}{{"header_timeout", h.HeaderTimeout, &l.Header}, {"heartbeat", h.Heartbeat, &l.Heartbeat}} {
		if d.text == "" {
			continue
		}
		v, err := time.ParseDuration(d.text)
		if err != nil || v < 10*time.Millisecond || v > 10*time.Minute {
			return l, sheaf.Invalid.Errorf("http.%s is %q", d.name, d.text).WithField("http." + d.name).WithLimit("10ms to 10m").
				WithHint(`write a duration, for example "10s"`)
		}
		*d.into = v
	}
	return l, nil
}
