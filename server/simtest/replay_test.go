package simtest

import "testing"

// TestSeedReplaysExactly runs seeds twice: only a reproducible violation can be understood.
func TestSeedReplaysExactly(t *testing.T) {
	for s := range uint64(10) {
		a, err := Run(s)
		if err != nil {
			t.Fatal(err)
		}
		b, err := Run(s)
		if err != nil {
			t.Fatal(err)
		}
		if a.Hash != b.Hash || a.Digest != b.Digest || a.Commands != b.Commands {
			t.Errorf("seed %d: got %x with %d commands and state %s, then %x with %d and %s, want the same",
				s, a.Hash, a.Commands, a.Digest, b.Hash, b.Commands, b.Digest)
		}
	}
	a, _ := Run(1)
	b, _ := Run(2)
	if a.Hash == b.Hash {
		t.Error("got the same hash for two seeds, want different ones")
	}
}
