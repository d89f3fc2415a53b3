package fsm

import (
	"testing"

	"github.com/sheaf-run/agent/internal/level"
)

// TestPoolsNeedTheirLevel: older servers would reject the command, and so have another state.
func TestPoolsNeedTheirLevel(t *testing.T) {
	for want, c := range map[uint32]*SetOperator{level.Pools: {Pool: &WritePool{}}, level.First: {Autopilot: &Autopilot{}}} {
		if got, _ := NewCommand(c).RequiredLevel(); got != want {
			t.Errorf("%v: got level %d, want %d", c, got, want)
		}
	}
}
