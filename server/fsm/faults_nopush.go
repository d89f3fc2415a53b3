//go:build planted_nopush

package fsm

// A transient client commits its result before a holder has it.
const (
	faultNoFence     = false
	faultDoubleCount = false
	faultNoEpoch     = false
	faultLostRelease = false
	faultNoPush      = true
	faultStaleQuota  = false
)
