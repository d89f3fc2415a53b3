package seeded

import "testing"

func TestVariableChangesTheNumbers(t *testing.T) {
	first := func(value string) uint64 {
		t.Setenv("RAPID_SEED", value)
		return Rand(1, 2).Uint64()
	}
	if usual := first(""); first("1") != usual || first("2") == usual || first("3") == first("2") {
		t.Errorf("got %d without a seed, and %d, %d and %d with 1 to 3, want only the first two equal",
			usual, first("1"), first("2"), first("3"))
	}
}
