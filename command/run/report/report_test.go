package report_test

import (
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/report"
	"github.com/sheaf-run/agent/command/run/request/requesttest"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf"
)

func ended(partition, code int) api.Ended {
	if code == 0 {
		return api.Ended{Partition: partition, State: sheaf.PartitionSucceeded}
	}
	return api.Ended{Partition: partition, State: sheaf.PartitionFailed, Failure: sheaf.FailExit.String(), ExitCode: code}
}

func TestOutcome(t *testing.T) {
	three := []string{"a", "b", "c"}
	for name, tt := range map[string]struct {
		flags  string
		items  []string
		codes  []int // of the partitions that have ended
		ending report.Ending
		want   int
	}{
		"success":                  {items: three, codes: []int{0, 0, 0}},
		"a failure":                {items: three, codes: []int{0, 7, 0}, want: exit.RunFailed},
		"a tolerated failure":      {flags: "--tolerate 1", items: three, codes: []int{0, 7, 0}},
		"unfinished":               {flags: "--tolerate 1", items: three, codes: []int{0}, want: exit.RunFailed},
		"the only task":            {codes: []int{7}, want: 7},
		"Ctrl-C":                   {items: three, ending: report.Ending{Interrupted: true}, want: exit.Interrupted},
		"stdout closed early":      {items: three, codes: []int{0}, ending: report.Ending{StdoutErr: syscall.EPIPE}, want: exit.Cancelled},
		"stdout closed at the end": {items: three, codes: []int{0, 0, 0}, ending: report.Ending{StdoutErr: syscall.EPIPE}},
	} {
		tally := report.NewTally(requesttest.Work(t, requesttest.Local, tt.flags+" -- echo x", tt.items...), nil)
		for partition, code := range tt.codes {
			tally.Add(ended(partition, code))
		}
		if err := tally.Outcome(tt.ending); exit.Code(err) != tt.want {
			t.Errorf("%s: got exit code %d, want %d", name, exit.Code(err), tt.want)
		}
	}
}

// TestLostOutputIsNotTolerated: -tolerate is for tasks that fail, not for files that cannot be stored.
func TestLostOutputIsNotTolerated(t *testing.T) {
	tally := report.NewTally(requesttest.Work(t, requesttest.Local, "--tolerate 1 -- echo x", "a", "b"), nil)
	tally.Add(ended(0, 0))
	tally.AddUncommitted(ended(1, 0), syscall.ENOSPC)
	if got := exit.Code(tally.Outcome(report.Ending{})); got != exit.RunFailed {
		t.Errorf("got exit code %d, want %d", got, exit.RunFailed)
	}
}

// TestSummaryGroupsFailures: messages that differ only in their item and in numbers have one cause.
func TestSummaryGroupsFailures(t *testing.T) {
	tally := report.NewTally(requesttest.Work(t, requesttest.Local, "-- check {}", "one", "two", "three"), nil)
	for partition, message := range []string{"one: invalid at 17", "out of luck", "three: invalid at 4"} {
		tally.Add(ended(partition, 1))
		tally.Explain(ended(partition, 1), message)
	}
	ui, _, stderr := requesttest.NewUI()
	tally.PrintSummary(ui, false, false)
	const want = `3 of 3 failed
  exit code 1: one: invalid at 17
    one, three
    check one
  exit code 1: out of luck
    two
    check two
`
	if stderr.String() != want {
		t.Errorf("got\n%swant\n%s", stderr, want)
	}
}

func TestPrinterTagsLines(t *testing.T) {
	ui, stdout, _ := requesttest.NewUI()
	p := report.NewPrinter(ui, requesttest.Work(t, requesttest.Local, "--tag -- cat {}", "a", "b"), nil)
	p.Write(0, false, []byte("1\n2"))
	p.Write(0, false, []byte("3"))
	p.End(0)
	p.Write(1, false, []byte("4\n"))
	p.End(1)
	if want := "a\t1\na\t23\nb\t4\n"; stdout.String() != want {
		t.Errorf("got %q, want %q", stdout, want)
	}
}
