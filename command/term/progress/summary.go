package progress

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// maxRangesBytes limits how much of a list of partitions is shown.
const maxRangesBytes = 60

// PrintProblems prints to stderr what -q and -t leave out of a run's outcome: why it did not succeed, and its warnings, which may report
// skipped input. JSON includes both. runArgs is as for [PrintOutcome].
func PrintProblems(ui *output.UI, s sheaf.RunSummary, runArgs string) {
	switch {
	case ui.JSON:
	case s.Status != sheaf.RunSucceeded:
		PrintOutcome(ui, ui.Stderr, s, runArgs)
	default:
		ui.WarnEscaped(s.Warnings...)
		ui.Advise(s.Remedies)
	}
}

// PrintOutcome prints how a run ended, with the root cause first. runArgs names the run in suggested commands; it is "" if the run
// ends with this command, and nothing is suggested then.
func PrintOutcome(ui *output.UI, w io.Writer, s sheaf.RunSummary, runArgs string) {
	PrintOutcomeWithReason(ui, w, s, runArgs, "")
}

// PrintOutcomeWithReason also says in the first line why tasks have run again, unless reason is "".
func PrintOutcomeWithReason(ui *output.UI, w io.Writer, s sheaf.RunSummary, runArgs, reason string) {
	style := output.Green
	if s.Status != sheaf.RunSucceeded {
		style = output.Red
	}
	elapsed := ""
	if s.Ended != nil {
		elapsed = " in " + output.Duration(s.Ended.Sub(*cmp.Or(s.Started, &s.Submitted)))
	}
	if reason != "" {
		reason = " (" + phrase.Escape(reason) + ")"
	}
	fmt.Fprintf(w, "%s %s%s: %s%s\n", s.ID, ui.Color(w, string(s.Status), style), elapsed, output.PartitionCounts(s.Partitions), reason)
	if s.Error != "" {
		fmt.Fprintln(w, output.Indent(ui.NameFlags(s.Error), "  "))
	}
	if s.Generation > 1 && s.Totals != nil {
		fmt.Fprintf(w, "  the time includes the wait for a retry; the sum of all attempts is %s\n",
			output.Duration(time.Duration(s.Totals.DurationMs)*time.Millisecond))
	}
	printEach(w, " ", regionLines(s, len(s.Regions), time.Now())...)
	printEach(w, "published:", s.Published)
	printEach(w, "cid:", s.PublishedCID)
	if lacksCopies(s) {
		fmt.Fprintln(w, "copies:", output.SingleCopies(*s.Copies))
	}
	printEach(w, "warning:", s.Warnings...)
	printRemedies(ui, w, s.Remedies...)
	if s.Expired {
		fmt.Fprintln(w, "the result has expired; the run stays only because later runs reuse its outputs")
	}
	if s.Unreached > 0 {
		fmt.Fprintf(w, "warning: the result is incomplete: %s lost or on nodes that are down\n", phrase.Count(s.Unreached, "output"))
		printRemedies(ui, w, sheaf.Remedy{Kind: sheaf.RemedyRetryLost, Run: cmp.Or(runArgs, string(s.ID))})
	}
	PrintLogGaps(w, s)
	if s.LeftFiles && s.Status == sheaf.RunSucceeded {
		ui.Hintf("files that tasks leave in their working directory are not kept, nor those that they write to their inputs: " +
			"write to an output, or to the working directory with -collect")
	}
	printFailures(ui, w, s)
	for _, hint := range usageHints(ui, s, runArgs) {
		ui.Hintf("%s", hint)
	}
	if runArgs != "" {
		hintRemedies(ui, s, runArgs)
	}
}

func printRemedies(ui *output.UI, w io.Writer, remedies ...sheaf.Remedy) {
	for _, r := range slices.Compact(slices.Clone(remedies)) {
		printEach(w, " ", r.For(ui.Reader))
	}
}

// lacksCopies reports whether a run has outputs that cannot get their second copy at present.
func lacksCopies(s sheaf.RunSummary) bool {
	return s.Copies != nil && s.Copies.Outputs > 0 && s.Copies.Code != sheaf.CopyPending
}

// hintRemedies suggests commands for a run with failures. A retry reads the files that its run has listed, and the results that it has
// pinned. So only a new run sees data that have arrived since.
func hintRemedies(ui *output.UI, s sheaf.RunSummary, runArgs string) {
	if len(s.Failures) > 0 {
		ui.Hintf("their stderr:    agent job logs %s -failed\nthe reason:      agent job explain %[1]s/%d",
			runArgs, exampleFailure(s.Failures))
	}
	mayRetry := slices.ContainsFunc(s.Failures, func(g sheaf.ErrorGroup) bool { return !g.InputChanged() })
	if mayRetry && !ui.OwnsRuns {
		ui.Hintf("run them again:  agent job retry %s -failed", runArgs)
	}
	switch {
	case s.StartedBy != nil && s.Status == sheaf.RunFailed:
		start := "agent standing start " + strings.Replace(runArgs, string(s.ID), s.Name, 1)
		for _, p := range s.Parameters {
			value, _ := s.Params.Get(p.Name)
			start += " -param " + phrase.ShellQuote(p.Name+"="+value)
		}
		ui.Hintf("if the data or the job have changed since, a retry does not see that; start a new run: %s", start)
	case len(s.Failures) > 0 && !mayRetry && !ui.OwnsRuns:
		ui.Hintf("to read the current files, submit the job again with agent job run")
	}
	if len(s.Failures) > 0 && s.KeepOutput {
		ui.Hintf("their outputs:   agent job results %s -failed -o DIR", runArgs)
	}
}

// longRunning is how long a partition must have run before a status lists it among the longest.
const longRunning = 10 * time.Second

// PrintStatus prints the state of a run to stdout. runArgs is as for PrintOutcome. nodeLabel returns how to name a node.
func PrintStatus(ui *output.UI, s sheaf.RunSummary, runArgs string, nodeLabel func(sheaf.NodeID) string) {
	w := ui.Stdout
	if s.Status.Terminal() {
		PrintOutcome(ui, w, s, runArgs)
		switch c := s.Copies; {
		case c == nil, lacksCopies(s):
		case c.Outputs > 0:
			fmt.Fprintln(w, "copies:", output.SingleCopies(*c))
		case s.Unreached == 0 && s.Partitions.Succeeded+s.Partitions.Reused > 0:
			fmt.Fprintln(w, "copies: 2")
		}
		printUsage(w, s)
		printTotals(w, s.RunStub)
		printEach(w, "parameters:", FormatParameters(s.Parameters))
		return
	}
	ui.Printf("%s  %s\n", s.ID, progressLine(s))
	ui.Printf("submitted %s ago, priority %d, %s\n",
		output.Duration(time.Since(s.Submitted)), s.Priority, output.PartitionCounts(s.Partitions))
	printEach(w, "parameters:", FormatParameters(s.Parameters))
	for _, line := range regionLines(s, len(s.Regions), time.Now()) {
		ui.Println(line)
	}
	for _, p := range s.Slowest {
		if p.Started != nil && time.Since(*p.Started) >= longRunning {
			ui.Printf("longest: %s/%d running for %s on %s\n", s.ID, p.Index, output.Duration(time.Since(*p.Started)), nodeLabel(p.Node))
		}
	}
	if r := s.Reduce; r != nil {
		ui.Printf("reduce: %s, attempt %d", r.State, r.Attempt)
		if r.Node != "" {
			ui.Printf(" on %s", nodeLabel(r.Node))
		}
		ui.Println()
	}
	if s.Backups > 0 {
		ui.Printf("%d slow partitions have a second attempt\n", s.Backups)
	}
	printEach(w, "waiting:", s.Waiting...)
	if s.Conflict != nil {
		printEach(w, "conflict:", s.Conflict.Message)
		ui.Println(ui.Rewrite("the run will fail when its outputs are merged; `agent job stop " + runArgs + "` ends it now"))
	}
	if s.Unreached > 0 && s.Status == sheaf.RunRunning { // during the merge, s.Waiting reports them
		ui.Printf("%s on nodes that are down: the run waits for them before it merges, or makes them again\n",
			phrase.Count(s.Unreached, "output"))
	}
	printUsage(w, s)
	printTotals(w, s.RunStub)
	PrintLogGaps(w, s)
	printFailures(ui, w, s)
	u := s.Usage
	if u != nil && u.Killed > 0 && u.MaxMemory > u.Memory {
		ui.Printf("%s killed for memory will get more when the others have ended\n", phrase.Count(u.Killed, "partition"))
	}
	if s.Trial {
		fmt.Fprintln(w, "this run is a trial with -limit, so its result is not whole")
	}
	printEach(w, "warning:", s.Warnings...)
	printRemedies(ui, w, s.Remedies...)
}

// printEach prints a line with the label for each value that is not empty.
func printEach(w io.Writer, label string, values ...string) {
	for _, v := range values {
		if v != "" {
			fmt.Fprintln(w, label, phrase.Escape(v))
		}
	}
}

// FormatParameters returns the parameters of a run with their values on one line, or "".
func FormatParameters(list []sheaf.JobParameter) string {
	var values sheaf.NamedValues
	for _, p := range list {
		if p.Value != nil {
			values = append(values, sheaf.NamedValue{Name: p.Name, Value: *p.Value})
		}
	}
	return phrase.Escape(values.String())
}

// printFailures prints the groups of failures, each with its items and the stderr of one partition.
func printFailures(ui *output.UI, w io.Writer, s sheaf.RunSummary) {
	for _, g := range s.Failures {
		row := ""
		if g.Row != nil {
			row = " (" + sheaf.Shorten(phrase.Escape(g.Row.String()), output.MaxRowBytes) + ")"
			if g.Count > 1 {
				row = " (the first: " + row[2:]
			}
		}
		partitions := sheaf.Shorten(g.Partitions.String(), maxRangesBytes)
		fmt.Fprintf(w, "  %s × partition %s%s: %s\n", phrase.Comma(g.Count), partitions, row, phrase.Escape(ui.NameFlags(g.Message)))
		if len(g.Inputs) > 0 {
			fmt.Fprintln(w, "    input:", failedInputs(g))
		}
		if g.Example == "" {
			continue
		}
		if g.ExamplePartition != nil && g.Count > 1 {
			fmt.Fprintf(w, "    stderr of partition %d:\n", *g.ExamplePartition)
		}
		fmt.Fprintln(w, output.Indent(g.Example, "    | "))
	}
}

// failedInputs lists the files of a group's first partitions.
func failedInputs(g sheaf.ErrorGroup) string {
	var names []string
	for _, in := range g.Inputs {
		name := phrase.Escape(strings.TrimPrefix(in.Path, "/"))
		if in.More > 0 {
			name += fmt.Sprintf(" (and %s more)", phrase.Comma(in.More))
		}
		names = append(names, name)
	}
	if g.Count > len(g.Inputs) {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}

// exampleFailure returns the index of a failed partition to show to the user. A group that is too scattered may list none.
func exampleFailure(groups []sheaf.ErrorGroup) int {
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

// FetchLogGaps adds to a summary how many bytes are missing from the partitions' logs, and their usage.
func FetchLogGaps(ctx context.Context, c *api.Client, s *sheaf.RunSummary) {
	withGaps, _, err := c.Summary(ctx, string(s.ID), api.Read{Params: url.Values{"gaps": {"true"}}})
	if err != nil {
		s.GapsUnknown = err.Error()
		return
	}
	s.Gaps, s.GapsUnknown, s.LeftFiles, s.Usage = withGaps.Gaps, withGaps.GapsUnknown, withGaps.LeftFiles, withGaps.Usage
}

// PrintLogGaps warns about truncated logs.
func PrintLogGaps(w io.Writer, s sheaf.RunSummary) {
	for _, g := range s.Gaps {
		noun := "partition"
		if g.Partitions.Len() > 1 {
			noun = "partitions"
		}
		warning := fmt.Sprintf("%s bytes are missing in the %s of %s %s: the output exceeded the limit",
			phrase.Comma(g.Missing), g.Log, noun, sheaf.Shorten(g.Partitions.String(), maxRangesBytes))
		if g.Log == "stdout" {
			warning += "; write large data to an output instead"
		}
		fmt.Fprintln(w, "warning:", warning)
	}
	printEach(w, "warning: cannot check whether the logs are complete:", s.GapsUnknown)
}
