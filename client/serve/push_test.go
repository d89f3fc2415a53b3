package serve

import (
	"testing"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
)

// TestPushNeedsItsToken: a transient client pushes only its own valid attempts, in a form that the leader accepts.
func TestPushNeedsItsToken(t *testing.T) {
	for name, change := range map[string]func(*wire.DataClaims, *wire.Results){
		"":                   func(*wire.DataClaims, *wire.Results) {},
		"a token to read":    func(c *wire.DataClaims, _ *wire.Results) { c.Push = false },
		"another run":        func(_ *wire.DataClaims, r *wire.Results) { r.Run = "other" },
		"another node":       func(_ *wire.DataClaims, r *wire.Results) { r.Node = "other" },
		"another attempt":    func(_ *wire.DataClaims, r *wire.Results) { r.Attempt[1] = 2 },
		"another kind":       func(_ *wire.DataClaims, r *wire.Results) { r.Kind = wire.Kind_KIND_MERGE },
		"an attempt twice":   func(_ *wire.DataClaims, r *wire.Results) { r.Partition[1] = 0 },
		"a short column":     func(_ *wire.DataClaims, r *wire.Results) { r.Digest = nil },
		"two texts for one":  func(_ *wire.DataClaims, r *wire.Results) { r.Text = []*wire.Text{{}, {}} },
		"an unknown outcome": func(_ *wire.DataClaims, r *wire.Results) { r.Outcome[0] = 99 },
	} {
		claims := &wire.DataClaims{Run: "r", Holder: "n", Push: true,
			Outputs: &wire.Executions{First: []uint32{0}, Count: []uint32{2}, Attempt: []uint32{1}}}
		two := make([]uint32, 2)
		r := &wire.Results{Run: "r", Node: "n", Partition: []uint32{0, 1}, Attempt: []uint32{1, 1}, Outcome: []byte{1, 1},
			Failure:  []byte{0, 0},
			ExitCode: []int32{0, 0}, StartedMs: []int64{0, 0}, DurationMs: two, CpuMs: two, PeakMemoryKib: two, Digest: make([]byte, 64)}
		change(claims, r)
		if err := checkPush(claims, &wire.PushRequest{Run: "r", Results: r}); (err == nil) != (name == "") {
			t.Errorf("%q: got %v, want only the unchanged push accepted", name, err)
		}
		if claims.Push && datatoken.Allows(claims, "r", claims.Outputs) == nil {
			t.Errorf("%q: got a token to push accepted for a read, want an error", name)
		}
	}
}
