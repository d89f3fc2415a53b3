//go:build planted_noepoch

package fsm

// Attempts after a restore repeat the numbers of attempts that the log has forgotten.
const (
	faultNoFence     = false
	faultDoubleCount = false
	faultNoEpoch     = true
	faultLostRelease = false
	faultNoPush      = false
	faultStaleQuota  = false
)
