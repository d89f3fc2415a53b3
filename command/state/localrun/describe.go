package localrun

import (
	"fmt"
	"time"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// Print prints the status for people.
func (s Info) Print(ui *output.UI) {
	ui.Printf("%s  %s\n", s.ID, s.Progress())
	ui.Printf("command: %s\n", phrase.Escape(s.Command))
	ui.Printf("started %s ago on %s, in %s\n", output.Duration(time.Since(s.Submitted)), phrase.Escape(s.Host), phrase.Escape(s.Dir))
	for _, failure := range s.Failures {
		ui.Printf("failed: %s\n", phrase.Escape(failure))
	}
	if s.Error != "" {
		ui.Printf("error:\n%s\n", output.Indent(s.Error, "  "))
	}
	if s.Status == Silent {
		ui.Println(ui.Rename(s.DescribeSilence()))
	} else if s.Status == sheaf.RunCancelled && s.Continue != "" {
		ui.Println(ui.Rename(s.continuation()))
	}
}

// Progress describes the state and the counts in one line.
func (s Info) Progress() string {
	p := s.Partitions
	line := string(s.Status)
	if p.Total > 0 {
		line += fmt.Sprintf("  %s of %s done", phrase.Comma(output.Done(p)), phrase.Comma(p.Total))
	}
	if s.IsRunning() && s.Waiting != "" {
		line += ", waiting " + phrase.Escape(s.Waiting)
	}
	if p.Failed > 0 {
		line += fmt.Sprintf(", %s failed", phrase.Comma(p.Failed))
	}
	if left := output.TimeLeft(p, s.Updated.Sub(s.Submitted)); s.IsRunning() && left > 0 {
		line += fmt.Sprintf(", about %s left", output.Duration(left))
	}
	return line
}

// DescribeSilence says what is known of a command that has fallen silent.
func (s Info) DescribeSilence() string {
	text := fmt.Sprintf("its command has not reported for %s: it was killed, or %s is down", output.Duration(time.Since(s.Updated)),
		phrase.Escape(s.Host))
	if s.Continue == "" {
		return text
	}
	return text + "\n" + s.continuation()
}

func (s Info) continuation() string {
	return phrase.Escape("to continue, in that directory: " + s.Continue)
}
