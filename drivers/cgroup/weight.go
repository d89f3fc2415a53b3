package cgroup

// The kernel's bounds for v1's cpu.shares and v2's cpu.weight.
const (
	minShares = 2
	maxShares = 262144
	maxWeight = 10000
)

// Shares returns the cpu.shares of a group in cgroup v1: one for each MHz.
func Shares(mhz int64) int64 { return min(max(mhz, minShares), maxShares) }

// Weight returns the cpu.weight of a group in cgroup v2. It grows evenly with the MHz, so that groups share a
// CPU as in v1. Newer versions of runc convert shares to weights by a curve: set the weight itself.
func Weight(mhz int64) int64 {
	return 1 + (Shares(mhz)-minShares)*(maxWeight-1)/(maxShares-minShares)
}
