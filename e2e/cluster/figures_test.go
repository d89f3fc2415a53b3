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

	"github.com/sheaf-run/agent/e2e/harness"
)

// figure is a measured time and the guaranteed one.
type figure struct {
	what     string
	took     []time.Duration
	of       string // "median" or "worst"
	promised time.Duration
}

var (
	figuresMu sync.Mutex
	figures   []figure
)

// measured records a figure. In the long form, a broken guarantee fails the test.
func measured(t *testing.T, f figure) {
	t.Helper()
	slices.Sort(f.took)
	figuresMu.Lock()
	figures = append(figures, f)
	figuresMu.Unlock()
	t.Log(f)
	if harness.Long && f.promised > 0 && f.value() > f.promised {
		t.Errorf("%s: promised are %s", f, f.promised)
	}
}

func (f figure) value() time.Duration {
	if len(f.took) == 0 {
		return 0
	}
	if f.of == "median" {
		return f.took[len(f.took)/2]
	}
	return f.took[len(f.took)-1]
}

func (f figure) String() string {
	var all []string
	for _, d := range f.took {
		all = append(all, d.Round(time.Millisecond).String())
	}
	return fmt.Sprintf("%s: %s %s of %d (%s)", f.what, f.of, f.value().Round(time.Millisecond), len(f.took), strings.Join(all, ", "))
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
		promised := ""
		if f.promised > 0 {
			promised = f.promised.String()
		}
		fmt.Fprintf(w, "%s\t%s of %d\t%s\t%s\n", f.what, f.of, len(f.took), f.value().Round(time.Millisecond), promised)
	}
	return w.Flush()
}
