package agent

import (
	"time"

	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

// HeartbeatConfig says when a node counts as lost.
type HeartbeatConfig struct {
	Lease   string `hcl:"lease,optional"`   // 9s: a node without contact for this long starts nothing new
	Grace   string `hcl:"grace,optional"`   // 3s: after the lease, until the node is declared lost
	Outputs string `hcl:"outputs,optional"` // 5m: after that, until needed outputs that exist only there are recomputed
}

// RetentionConfig says how long to keep finished runs and their outputs.
type RetentionConfig struct {
	Runs   int    `hcl:"runs,optional"`  // 1000: maximum number
	Age    string `hcl:"age,optional"`   // 168h: maximum age
	MinAge string `hcl:"least,optional"` // 1m: minimum age, however many there are
}

// minLease is longer than a loaded machine's usual delays.
const minLease = 500 * time.Millisecond

func (h *HeartbeatConfig) heartbeat() (server.Heartbeat, error) {
	var out server.Heartbeat
	if h == nil {
		return out, nil
	}
	return out, parseDurations("server.heartbeat", minLease, map[string]durationSetting{
		"lease": {h.Lease, &out.Lease}, "grace": {h.Grace, &out.Grace}, "outputs": {h.Outputs, &out.Outputs},
	})
}

func (r *RetentionConfig) retention() (server.Retention, error) {
	if r == nil {
		return server.Retention{}, nil
	}
	out := server.Retention{Runs: r.Runs}
	if r.Runs < 0 {
		return out, sheaf.Invalid.Errorf("runs is %d", r.Runs).WithField("server.retention.runs").WithLimit("at least 1").
			WithHint("set how many finished runs to keep")
	}
	return out, parseDurations("server.retention", time.Millisecond,
		map[string]durationSetting{"age": {r.Age, &out.Age}, "least": {r.MinAge, &out.MinAge}})
}

type durationSetting struct {
	value string
	dst   *time.Duration
}

// parseDurations parses the durations that are set.
func parseDurations(block string, minimum time.Duration, settings map[string]durationSetting) error {
	for name, d := range settings {
		if d.value == "" {
			continue
		}
		v, err := time.ParseDuration(d.value)
		if err != nil || v < minimum {
			return sheaf.Invalid.Errorf("invalid duration %q", d.value).WithField(block + "." + name).
				WithLimit("at least " + minimum.String()).WithHint(`write a duration, for example "9s" or "5m"`)
		}
		*d.dst = v
	}
	return nil
}
