// Package seeded gives random tests their numbers. They are the same in each run, unless RAPID_SEED is above 1. That is also the seed of
// the tests that use package rapid, so one variable changes them all, as `make explore` does.
package seeded

import (
	"math/rand/v2"
	"os"
	"strconv"
)

// spacing is more than the seeds that any test takes in a row, so that two values of the variable share none.
const spacing = 1 << 20

// Shift returns the seed that takes the place of a test's own in this run.
func Shift(seed uint64) uint64 {
	n, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // 0 if it is not set
	return seed + (max(n, 1)-1)*spacing
}

// Rand returns a generator for one of a test's seeds, and one of its uses.
func Rand(seed, stream uint64) *rand.Rand {
	return rand.New(rand.NewPCG(Shift(seed), stream)) //nolint:gosec // only for tests
}
