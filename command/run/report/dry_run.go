package report

import (
	"bufio"
	"fmt"

	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/uptodate"
)

// PrintCommands prints the command of each partition, for -dry-run. With -resume it first says why each would run.
func PrintCommands(ui *output.UI, w *workload.Work, progress *uptodate.Progress) error {
	if w.Request.Resume.Mode == uptodate.Resume && !w.Once() {
		for partition := range w.Plan.Len() {
			line := phrase.Escape(w.Label(partition) + ": " + progress.Reason(w.Plan.Items(partition)))
			fmt.Fprintln(ui.Stderr, ui.Color(ui.Stderr, line, output.Dim)) // Notef would adapt the label
		}
	}
	partitions := 1 // for URLs, the command with its placeholders
	if w.Plan != nil {
		partitions = w.Plan.Len()
	}
	stdout := bufio.NewWriter(ui.Stdout)
	for partition := range partitions {
		fmt.Fprintln(stdout, w.Command.Render(w.Plan, partition))
	}
	if err := stdout.Flush(); err != nil {
		return fmt.Errorf("write to standard output: %w", err)
	}
	return nil
}
