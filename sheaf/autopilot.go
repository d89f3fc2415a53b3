package sheaf

import (
	"fmt"
	"time"
)

// Autopilot holds the settings for promoting and removing servers automatically.
type Autopilot struct {
	// CleanupDeadServers removes dead servers, as long as the remaining servers keep a quorum.
	CleanupDeadServers bool `json:"cleanup_dead_servers"`
	// DeadServerAfter is how long a server must be missing from gossip before it counts as dead. A server that another one
	// replaced counts as gone immediately.
	DeadServerAfter Duration `json:"dead_server_after"`
	// LastContactThreshold is the maximum time since a healthy server heard from the leader.
	LastContactThreshold Duration `json:"last_contact_threshold"`
	// MaxTrailingLogs is the maximum number of log entries that a healthy server lags behind.
	MaxTrailingLogs uint64 `json:"max_trailing_logs"`
	// MinQuorum is the number of voters that cleanup must leave; 0 means the size of a quorum.
	MinQuorum uint32 `json:"min_quorum"`
	// ServerStabilizationTime is how long a new server must be healthy before it becomes a voter.
	ServerStabilizationTime Duration `json:"server_stabilization_time"`
}

// DefaultAutopilot returns the settings of a cluster that has none of its own.
func DefaultAutopilot() Autopilot {
	return Autopilot{
		CleanupDeadServers:      true,
		DeadServerAfter:         Duration(5 * time.Minute), // long enough for a machine to restart
		LastContactThreshold:    Duration(time.Second),
		MaxTrailingLogs:         250,
		ServerStabilizationTime: Duration(10 * time.Second),
	}
}

// Bounds of Autopilot's fields.
const (
	maxAutopilotTime = 30 * 24 * time.Hour
	maxMinQuorum     = 99
)

// Check returns an error for the first setting that is out of range.
func (a Autopilot) Check() error {
	for _, d := range []struct {
		field   string
		value   Duration
		minimum time.Duration
	}{
		{"dead_server_after", a.DeadServerAfter, 0},
		{"last_contact_threshold", a.LastContactThreshold, 100 * time.Millisecond},
		{"server_stabilization_time", a.ServerStabilizationTime, 0},
	} {
		if v := time.Duration(d.value); v < d.minimum || v > maxAutopilotTime {
			return Invalid.Errorf("%s is %v", d.field, v).WithField(d.field).WithLimitf("%v to %v", d.minimum, maxAutopilotTime)
		}
	}
	if a.MaxTrailingLogs == 0 {
		return Invalid.New("max_trailing_logs is 0").WithField("max_trailing_logs").WithLimit("from 1").
			WithHint("a server is always a few entries behind")
	}
	if a.MinQuorum > maxMinQuorum {
		return Invalid.Errorf("min_quorum is %d", a.MinQuorum).WithField("min_quorum").WithLimit(fmt.Sprint("0 to ", maxMinQuorum))
	}
	return nil
}
