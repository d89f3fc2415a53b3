//go:build !planted_nofence && !planted_doublecount && !planted_lostrelease && !planted_noepoch && !planted_nopush && !planted_stalequota

package fsm

// Faults that test builds of the simulation switch on; see faults_*.go.
const (
	faultNoFence     = false
	faultDoubleCount = false
	faultNoEpoch     = false
	faultLostRelease = false
	faultNoPush      = false
	faultStaleQuota  = false
)
