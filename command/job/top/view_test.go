package top

import (
	"io"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

func TestFullNodeNamesItsBottleneck(t *testing.T) {
	m := model{ui: &output.UI{Stdout: io.Discard}}
	m.data.nodes = []sheaf.Node{{Load: 1.5, Bottleneck: "nvidia.com/gpu"}, {Load: 0.5, Bottleneck: "cpu"}}
	if got := m.nodeLines(); !strings.Contains(got[0], "full: nvidia.com/gpu") || strings.Contains(got[1], "full") {
		t.Errorf("got %q, want the resource only for the full node", got)
	}
}
