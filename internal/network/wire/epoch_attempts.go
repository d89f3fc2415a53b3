package wire

// EpochAttempts is the number of attempts at a partition that one epoch has. Each restore of a snapshot begins an epoch, and the numbers
// of attempts continue in the range of that epoch.
const EpochAttempts = 1 << 16

// AttemptCount returns the number of an attempt without the numbers that restores have skipped.
func AttemptCount(attempt uint32) uint32 { return attempt % EpochAttempts }
