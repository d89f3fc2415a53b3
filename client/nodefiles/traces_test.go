package nodefiles

import (
	"testing"

	"github.com/sheaf-run/agent/userfiles/deps"
)

func TestGapOfLandlockIsRecognized(t *testing.T) {
	for gap, want := range map[string]bool{
		"the system does not allow ptrace: operation not permitted": true, // as 0.10.0 has stored it
		"the system forbids ptrace: operation not permitted":        false,
		"": false,
	} {
		var traces Traces
		if traced := traces.Add((&deps.Trace{Gap: gap}).Encode()); traced != (gap == "") || traces.WasLockedOut != want {
			t.Errorf("%q: got traced %t and locked out %t, want locked out %t", gap, traced, traces.WasLockedOut, want)
		}
	}
}
