//go:build planted_lostrelease

package fsm

// Executions that a client has confirmed to have dropped stay assigned to it.
const (
	faultNoFence     = false
	faultDoubleCount = false
	faultNoEpoch     = false
	faultLostRelease = true
	faultNoPush      = false
	faultStaleQuota  = false
)
