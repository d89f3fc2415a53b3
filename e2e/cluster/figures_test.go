package cluster

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// figure is a measured time and the guaranteed one.
type figure struct {
	name      string
	samples   []time.Duration
	statistic string // "median" or "worst"
	limit     time.Duration
}

var (
	figuresMu sync.Mutex
	figures   []figure
)

// floorSlack is how many times its limit a figure may take on a machine that also runs all agents and their tasks.
const floorSlack = 2

// recordFigure records a figure. The limit is a goal, and the table shows whether it is met. In the long form, the test fails at the floor.
func recordFigure(t *testing.T, f figure) {
	t.Helper()
	slices.Sort(f.samples)
	figuresMu.Lock()
	figures = append(figures, f)
	figuresMu.Unlock()
	t.Log(f)
	if harness.Long && f.limit > 0 && f.value() > floorSlack*f.limit {
		t.Errorf("got %s, want at most %s", f, floorSlack*f.limit)
	}
}

func (f figure) value() time.Duration {
	if len(f.samples) == 0 {
		return 0
	}
	if f.statistic == "median" {
		return f.samples[len(f.samples)/2]
	}
	return f.samples[len(f.samples)-1]
}

func (f figure) String() string {
	var all []string
	for _, d := range f.samples {
		all = append(all, d.Round(time.Millisecond).String())
	}
	return fmt.Sprintf("%s: %s %s of %d (%s)",
		f.name, f.statistic, f.value().Round(time.Millisecond), len(f.samples), strings.Join(all, ", "))
}

func writeFigures(out io.Writer) error {
	figuresMu.Lock()
	defer figuresMu.Unlock()
	if len(figures) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(w, "measured\t\t\tpromised")
	for _, f := range figures {
		limit := ""
		if f.limit > 0 {
			limit = f.limit.String()
		}
		if f.limit > 0 && f.value() > f.limit {
			limit += ", missed"
		}
		fmt.Fprintf(w, "%s\t%s of %d\t%s\t%s\n", f.name, f.statistic, len(f.samples), f.value().Round(time.Millisecond), limit)
	}
	return w.Flush()
}
