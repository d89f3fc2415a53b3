//go:build planted_doublecount

package fsm

// A failure that is reported twice counts twice.
const (
	faultNoFence     = false
	faultDoubleCount = true
	faultNoEpoch     = false
	faultLostRelease = false
	faultNoPush      = false
	faultStaleQuota  = false
)
