package wire

// The home region of a run numbers attempts at a partition. Another region, which runs the partition as a share, may
// place each of them several times, for example as a backup. So an attempt there has the number of the home's attempt
// in its upper bits.
const (
	placementBits = 8
	// MaxPlacements is how often a region may place one attempt of the home.
	MaxPlacements = 1<<placementBits - 1
	// MaxHomeAttempt is the highest attempt of a home that a region can run.
	MaxHomeAttempt = 1<<(32-placementBits) - 1
)

// AtHome returns the home's attempt of an attempt at a share.
func AtHome(attempt uint32) uint32 { return attempt >> placementBits }

// FromHome returns the number below the first attempt at a share for an attempt of the home.
func FromHome(attempt uint32) uint32 { return attempt << placementBits }
