package collect

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/checkpoint"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/returned"
	"github.com/sheaf-run/agent/command/run/report"
	"github.com/sheaf-run/agent/command/run/request/requesttest"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// receiver counts the partitions whose files it is asked to move.
type receiver struct {
	invalid, err error
	received     int
}

func (r *receiver) NoteEnd(api.Ended, *deps.Trace) error { return r.invalid }

func (r *receiver) Receive(api.Ended) (execution.Receipt, error) {
	r.received++
	return execution.Receipt{}, r.err
}

// newCollector returns the collector of a run with two items and no journal.
func newCollector(t *testing.T, flags string) (c *Collector, stderr *bytes.Buffer) {
	t.Helper()
	ui, _, stderr := requesttest.NewUI()
	in := execution.Inputs{Work: requesttest.Work(t, requesttest.SSH, flags+" -- echo {}", "apple", "pear")}
	var outErr, storeErr error
	in.Out, outErr = place.NewOut(ui, in.Work, nil, nil)
	in.Checkpoints, storeErr = checkpoint.Open(ui, in.Work, in.State)
	if err := errors.Join(outErr, storeErr); err != nil {
		t.Fatal(err)
	}
	return New(ui, nil, in), stderr
}

func end(c *Collector, files *receiver, partition int, attempt uint32, state sheaf.PartitionState) error {
	return c.ended(execution.Submission{Files: files}, api.Ended{Partition: partition, Attempt: attempt, State: state}, nil, nil)
}

func TestOnlyReceivedSuccessesCount(t *testing.T) {
	for name, test := range map[string]struct {
		state            sheaf.PartitionState
		files            receiver
		received, failed int
		err              error
	}{
		"success":   {sheaf.PartitionSucceeded, receiver{}, 1, 0, nil},
		"failure":   {sheaf.PartitionFailed, receiver{}, 0, 1, nil},
		"invalid":   {sheaf.PartitionSucceeded, receiver{invalid: errors.New("no item")}, 0, 1, nil},
		"kept file": {sheaf.PartitionSucceeded, receiver{err: &returned.KeptError{}}, 1, 1, nil},
		"full disk": {sheaf.PartitionSucceeded, receiver{err: errors.New("no space")}, 1, 1, report.ErrOutput},
	} {
		c, _ := newCollector(t, "")
		err := end(c, &test.files, 0, 1, test.state)
		if n := c.tally.Counts; !errors.Is(err, test.err) || test.files.received != test.received || n.Failed != test.failed {
			t.Errorf("%s: got %v, %d received and %d failed, want %v, %d and %d",
				name, err, test.files.received, n.Failed, test.err, test.received, test.failed)
		}
	}
}

func TestFinishAfterInterrupt(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for ended, want := range []int{exit.Interrupted, exit.Interrupted, 0} { // Ctrl-C after the last task has cut nothing short
		c, stderr := newCollector(t, "")
		files := new(receiver)
		for partition := range ended {
			if err := end(c, files, partition, 1, sheaf.PartitionSucceeded); err != nil {
				t.Fatal(err)
			}
		}
		if got := exit.Code(c.Finish(ctx, execution.Result{}, nil)); got != want {
			t.Errorf("%d ended: got exit code %d and %q, want %d", ended, got, stderr, want)
		}
		if err := end(c, files, 1, 1, sheaf.PartitionSucceeded); !errors.Is(err, context.Canceled) || files.received != ended {
			t.Errorf("after Finish: got %v and %d received, want %v and %d", err, files.received, context.Canceled, ended)
		}
	}
}

func TestRunThatCannotStartHasNoSummary(t *testing.T) {
	c, stderr := newCollector(t, "")
	want := errors.New("no nodes")
	if got := c.Finish(t.Context(), execution.Result{}, want); !errors.Is(got, want) || stderr.Len() > 0 {
		t.Errorf("got %v and %q, want %v and no output", got, stderr, want)
	}
}

func TestCaveats(t *testing.T) {
	const repeated, ofAgent = "stdout may repeat lines", "tasks have used $" + sheaf.CheckpointVariable
	for _, test := range []struct {
		flags          string
		attempt        uint32
		onStderr       bool
		want, unwanted string
	}{
		{"", 1, false, ofAgent, repeated},
		{"", 2, false, repeated, "continued"},
		{"", 2, true, ofAgent, repeated},
		{"--checkpoint", 1, true, ofAgent, "continued"},
		{"--checkpoint", 2, true, "2 tasks, such as pear, may have continued", ofAgent},
	} {
		c, stderr := newCollector(t, test.flags)
		c.printer.Write(1, test.onStderr, []byte("line\n"))
		for _, partition := range []int{1, 0} {
			if err := end(c, new(receiver), partition, test.attempt, sheaf.PartitionSucceeded); err != nil {
				t.Fatal(err)
			}
		}
		err := c.Finish(t.Context(), execution.Result{Warnings: []string{ofAgent}}, nil)
		if got := stderr.String(); err != nil || !strings.Contains(got, test.want) || strings.Contains(got, test.unwanted) {
			t.Errorf("%q, attempt %d: got %v and %q, want %q without %q", test.flags, test.attempt, err, got, test.want, test.unwanted)
		}
	}
}
