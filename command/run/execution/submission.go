package execution

import (
	"context"
	"fmt"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// FollowFunc returns when a run has ended.
type FollowFunc func(context.Context, Submission) error

// Submission is a run that a target has accepted. Only Client, ID and Files are always set.
type Submission struct {
	Client *api.Client
	ID     string
	Files  Receiver

	// Prefetch gets partitions that have ended, before Files gets each of them.
	Prefetch func(ctx context.Context, batch []api.Ended)
	// FetchFiles is called before Files gets a partition that has succeeded, once the uploads have space for it. See [progress.Follower].
	FetchFiles func(ctx context.Context, e api.Ended) (attempt uint32)
	// FetchFailed is set if tasks work on copies. It downloads the files of a partition that has failed.
	FetchFailed func(ctx context.Context, e api.Ended, to *place.Failed) error
	// Handled gets each partition that has succeeded, when its files are in place and recorded, or will not be.
	Handled func(partition int, isPlaced bool)
	// Written is set if tasks work in place. It returns the directory of a success's {out}, if that can be committed from there, or "".
	Written func(e api.Ended) string
	// BeforeLongLog is called before a long log is copied.
	BeforeLongLog func()
	// BeforeStop is called before the run is stopped.
	BeforeStop func(context.Context)
	// Spool is set if nodes can be lost. See [progress.Follower].
	Spool func() (prefix string, err error)
	// AnyCheckpoint reports whether an attempt of the run may have saved a checkpoint.
	AnyCheckpoint func() bool
}

// Receiver brings the files of partitions into the caller's directory. It gets one call at a time.
type Receiver interface {
	// NoteEnd gets each partition that has ended, with its trace or nil. An error fails one that has succeeded, but not the run.
	NoteEnd(e api.Ended, trace *deps.Trace) error
	// Receive moves the files of a successful partition into place.
	Receive(e api.Ended) (Receipt, error)
}

// Receipt describes the files of a partition that are in place.
type Receipt struct {
	Outputs []string // the names of those below -o
	Stale   bool     // the task has read an older version of one of its items
}

// StopWhenDone stops the run when ctx is done. The context that it returns lasts beyond that, unless the run cannot be stopped.
func (s Submission) StopWhenDone(ctx context.Context) (followCtx context.Context, release func()) {
	followCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	unregister := context.AfterFunc(ctx, func() {
		if s.BeforeStop != nil {
			s.BeforeStop(followCtx)
		}
		_, err := s.Client.Stop(followCtx, s.ID)
		if err != nil && sheaf.ClassOf(err) != sheaf.Conflict { // it may have ended
			cancel(fmt.Errorf("stop the run: %w", err))
		}
	})
	return followCtx, func() {
		unregister()
		cancel(nil)
	}
}

// NewFollower returns a follower of the run. The caller adds the handlers of its partitions.
func (s Submission) NewFollower() *progress.Follower {
	return &progress.Follower{Client: s.Client, Run: s.ID, Prefetch: s.Prefetch, FetchFiles: s.FetchFiles, BeforeLongLog: s.BeforeLongLog,
		Spool: s.Spool}
}
