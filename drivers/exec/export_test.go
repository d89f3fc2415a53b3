package exec

import "time"

// SetPipeDrainTimeout sets how long the driver waits for an open pipe. The returned function restores it.
func SetPipeDrainTimeout(d time.Duration) (restore func()) {
	previous := pipeDrainTimeout
	pipeDrainTimeout = d
	return func() { pipeDrainTimeout = previous }
}
