package localrun

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// A command is alive while its status changes. The time in a status is only a hint: its machine may have slept, or have another clock.

const (
	// silenceLimit is how long a status must stay the same until its command counts as killed. NFS may show a file that is some seconds
	// old.
	silenceLimit = time.Minute
	// confirmLimit replaces silenceLimit if the status also shows an older time than that.
	confirmLimit = 2*writeInterval + 2*time.Second
	// maxClockError is the age from which the time in the status of another machine is believed.
	maxClockError = 24 * time.Hour
	// followPoll is how often a record is read while another command follows it.
	followPoll = 200 * time.Millisecond
)

// mayBeAlive reports whether a command whose status looks old may write another.
func (s Info) mayBeAlive() bool {
	if !s.IsOnThisHost() || s.PID == 0 {
		return time.Since(s.Updated) < maxClockError
	}
	p, err := os.FindProcess(s.PID)
	if err != nil {
		return false
	}
	defer func() { _ = p.Release() }() // it only closes a handle
	return !errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

// HasExited reports whether the command has run on this machine, and its process is gone.
func (s Info) HasExited() bool { return s.IsOnThisHost() && !s.mayBeAlive() }

// Confirm watches the records that look silent for some seconds, and takes those whose status changes for running.
func Confirm(ctx context.Context, records ...*Record) {
	var watchers sync.WaitGroup
	for _, r := range records {
		if r.Status == Silent && !r.isConfirmed && r.mayBeAlive() {
			watchers.Go(func() { _ = r.awaitChange(ctx, confirmLimit, nil) }) // then it stays silent
		}
	}
	watchers.Wait()
}

// Await reads the record until its command is no longer running. It calls each, if that is set, after every reading.
func (r *Record) Await(ctx context.Context, each func() error) error {
	Confirm(ctx, r)
	for ctx.Err() == nil {
		if each != nil {
			if err := each(); err != nil {
				return err
			}
		}
		if !r.IsRunning() {
			return nil
		}
		if err := r.awaitChange(ctx, silenceLimit, each); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// awaitChange replaces the record by its next status, or makes it silent if there is none within a limit. It counts its readings instead
// of the time, which may jump. It calls each, if that is set, after those without a change.
func (r *Record) awaitChange(ctx context.Context, limit time.Duration, each func() error) error {
	for range limit / followPoll {
		if err := wait.Sleep(ctx, followPoll); err != nil {
			return err
		}
		current, err := Read(r.Path)
		switch {
		case errors.Is(err, syscall.ESTALE): // another machine has just replaced the file
			continue
		case err != nil:
			return err
		case current.Ended != nil || !current.Updated.Equal(r.Updated):
			if *r = *current; r.Ended == nil {
				r.Status = sheaf.RunRunning
			}
			return nil
		case current.Status == Silent && current.HasExited():
			r.Status, r.isConfirmed = Silent, true
			return nil
		case each != nil:
			if err := each(); err != nil {
				return err
			}
		}
	}
	r.Status, r.isConfirmed = Silent, true
	return nil
}
