package state

import (
	"slices"
	"testing"
)

// TestRegionsGetOnlyTheirOwnChunks: every region used to store the names of all regions' files.
func TestRegionsGetOnlyTheirOwnChunks(t *testing.T) {
	r := &Run{Spread: &Spread{IsPrivate: true, Parts: []Part{{0, 2, "", false}, {2, 3, "eu", true}, {5, 1, "us", true}}}}
	r.Manifest.Chunks = []Chunk{{First: 0, Count: 2}, {First: 2, Count: 1}, {First: 3}, {First: 3, Count: 2}, {First: 5, Count: 1}}
	for region, want := range map[string][]SharedChunk{
		"us": {{0, 2, 0}, {2, 3, -1}, {5, 1, 4}},
		"ap": {{0, 2, 0}, {2, 4, -1}},
	} {
		if got := r.SharedChunks(region); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", region, got, want)
		}
	}
}
