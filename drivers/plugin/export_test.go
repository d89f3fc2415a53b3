package plugin

import "time"

// SetProbeTimeout bounds the wait for a process's first response, but not its start and handshake.
func SetProbeTimeout(c *Config, d time.Duration) { c.probeTimeout = d }
