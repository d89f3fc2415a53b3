//go:build planted_nofence

package fsm

// Any successful attempt commits, whether it is valid or not.
const (
	faultNoFence     = true
	faultDoubleCount = false
	faultNoEpoch     = false
	faultLostRelease = false
	faultNoPush      = false
	faultStaleQuota  = false
)
