// Package localstatus is the user's side of package localrun: it starts a command in the background, prints its status, and maps that to
// exit codes.
package localstatus

import (
	"fmt"
	"time"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
)

// Print prints the status for people.
func Print(ui *output.UI, s localrun.Info) {
	ui.Printf("%s  %s\n", s.ID, Progress(s))
	ui.Printf("command: %s\n", phrase.Escape(s.Command))
	ui.Printf("started %s ago on %s, in %s\n", output.Duration(time.Since(s.Submitted)), phrase.Escape(s.Host), phrase.Escape(s.Dir))
	for _, failure := range s.Failures {
		ui.Printf("failed: %s\n", phrase.Escape(failure))
	}
	if s.Error != "" {
		ui.Printf("error:\n%s\n", output.Indent(s.Error, "  "))
	}
	if s.Status == localrun.Silent {
		ui.Println(ui.Rename(DescribeSilence(s)))
	} else if s.Status == sheaf.RunCancelled && s.Continue != "" {
		ui.Println(ui.Rename(continuation(s)))
	}
}

// Progress describes the state and the counts in one line.
func Progress(s localrun.Info) string {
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
func DescribeSilence(s localrun.Info) string {
	text := fmt.Sprintf("its command has not reported for %s: it was killed, or %s is down", output.Duration(time.Since(s.Updated)),
		phrase.Escape(s.Host))
	if s.Continue == "" {
		return text
	}
	return text + "\n" + continuation(s)
}

func continuation(s localrun.Info) string {
	return phrase.Escape("to continue, in that directory: " + s.Continue)
}
