package command

import (
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/sheaf"
)

// failures prints the groups of failures, each with its items and the stderr of one partition.
func (e *env) failures(w io.Writer, s sheaf.RunSummary) {
	for _, g := range s.Failures {
		first := ""
		if g.Row != nil {
			first = " (" + shorten(printable(g.Row.String()), maxShownRow) + ")"
			if g.Count > 1 {
				first = " (the first: " + first[2:]
			}
		}
		partitions := shorten(g.Partitions.String(), 60)
		fmt.Fprintf(w, "  %s × partition %s%s: %s\n", humanize.Comma(int64(g.Count)), partitions, first, printable(g.Message))
		if len(g.Inputs) > 0 {
			fmt.Fprintln(w, "    input:", failedInputs(g))
		}
		if g.Example == "" {
			continue
		}
		if g.ExamplePartition != nil && g.Count > 1 {
			fmt.Fprintf(w, "    stderr of partition %d:\n", *g.ExamplePartition)
		}
		fmt.Fprintln(w, block(g.Example, "    | "))
	}
}

// failedInputs lists the files of a group's first partitions.
func failedInputs(g sheaf.ErrorGroup) string {
	var names []string
	for _, in := range g.Inputs {
		name := printable(strings.TrimPrefix(in.Path, "/"))
		if in.More > 0 {
			name += fmt.Sprintf(" (and %s more)", humanize.Comma(int64(in.More)))
		}
		names = append(names, name)
	}
	if g.Count > len(g.Inputs) {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}

// firstFailed returns a failed partition to show to the user. A group that is too scattered may list none.
func firstFailed(groups []sheaf.ErrorGroup) int {
	for _, g := range groups {
		if g.ExamplePartition != nil {
			return *g.ExamplePartition
		}
		if len(g.Partitions) > 0 {
			return g.Partitions[0].First
		}
	}
	return 0
}
