package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// fullDiskPolls is how many consecutive polls must find the disk full. The node needs a few seconds to report what a task has freed.
const fullDiskPolls = 4

// diskPollInterval is the time between those polls. Tests lower it.
var diskPollInterval = 2 * time.Second

var errFullDisk = errors.New("the disk is full")

// watchWhileDiskLasts watches the runs. It fails if local runs wait only for disk space, because nothing would free any.
func (s *session) watchWhileDiskLasts(ctx context.Context) ([]sheaf.RunSummary, error) {
	if !s.On.Local {
		return s.layout.watch(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	polled := make(chan struct{})
	go func() {
		defer close(polled)
		s.awaitFullDisk(ctx)
		cancel(errFullDisk)
	}()
	runs, err := s.layout.watch(ctx)
	cancel(nil)
	<-polled
	if err != nil && errors.Is(context.Cause(ctx), errFullDisk) {
		a := s.conn.Agent()
		err = s.endEarly(exit.Unplaced, fmt.Sprintf("too little space is left in %q for another task: the run was stopped\n"+
			"free some space there, or set %s to a directory on a larger disk", a.Dir, a.DirVariable))
	} else if slices.ContainsFunc(runs, ranOutOfSpace) { // fast tasks fill the disk before the node notices
		a := s.conn.Agent()
		s.UI.Warnf("tasks have found a disk full, and their outputs are stored in %q until the run ends\n"+
			"free some space there, or set %s to a directory on a larger disk", a.Dir, a.DirVariable)
	}
	return runs, err
}

// ranOutOfSpace reports whether a task has failed with the message of ENOSPC.
func ranOutOfSpace(run sheaf.RunSummary) bool {
	return slices.ContainsFunc(run.Failures, func(g sheaf.ErrorGroup) bool {
		return strings.Contains(strings.ToLower(g.Example), syscall.ENOSPC.Error())
	})
}

// awaitFullDisk returns once the runs wait only for disk space, or ctx is done.
func (s *session) awaitFullDisk(ctx context.Context) {
	for polls := 0; polls < fullDiskPolls && wait.Sleep(ctx, diskPollInterval) == nil; {
		runs, err := s.pipeline.Summaries(ctx)
		if polls++; err != nil || slices.ContainsFunc(runs, isWorking) || !slices.ContainsFunc(runs, waitsForDisk) {
			polls = 0
		}
	}
}

func isWorking(run sheaf.RunSummary) bool {
	return !run.Status.Terminal() && (len(run.Waiting) == 0 || run.Partitions.Assigned+run.Partitions.Running > 0)
}

func waitsForDisk(run sheaf.RunSummary) bool {
	return slices.ContainsFunc(run.Waiting, func(reason string) bool { return strings.Contains(reason, sheaf.MsgNoDisk) })
}
