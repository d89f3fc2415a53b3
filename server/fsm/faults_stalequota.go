//go:build planted_stalequota

package fsm

// The placements of one plan do not count against each other's quota.
const (
	faultNoFence     = false
	faultDoubleCount = false
	faultNoEpoch     = false
	faultLostRelease = false
	faultNoPush      = false
	faultStaleQuota  = true
)
