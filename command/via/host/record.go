package host

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/resume/localrun"
)

// The files of a record, beside those of package localrun, through which the supervisor shows that it lives. The first three are in the
// encoding of gob.
const (
	commandFile  = "command"
	listingFile  = "listing" // of the mirror, when the command had ended
	endFile      = "end"
	removalsFile = "removals" // see package removals
	stdinFile    = "stdin"
	loginFile    = "login" // what the login shell has printed
	statusLink   = "job"   // to the record of `agent job`
	settledFile  = "settled"
)

const (
	// startLimit is how long a supervisor may take to write its first status.
	startLimit = time.Minute
	// minFollowPoll and maxFollowPoll bound the time between two readings of a record. It grows with the time that was followed.
	minFollowPoll, maxFollowPoll = 5 * time.Millisecond, 200 * time.Millisecond
	followPollShare              = 20
)

// runsName is the directory of the records of a mirror.
const runsName = "runs"

// record is the directory of a command. Its readers use nothing but files, so they work on any login node.
type record string

// storedCommand is a command with what the host has added.
type storedCommand struct {
	Command
	Dir string
}

func (r record) path(name string) string { return filepath.Join(string(r), name) }

func (r record) has(name string) bool {
	_, err := os.Stat(r.path(name))
	return err == nil
}

func (r record) read(name string, value any) error {
	data, err := os.ReadFile(r.path(name))
	if err != nil {
		return err
	}
	return gob.NewDecoder(bytes.NewReader(data)).Decode(value)
}

// write creates a file atomically.
func (r record) write(name string, value any) error {
	var data bytes.Buffer
	if err := gob.NewEncoder(&data).Encode(value); err != nil {
		return err
	}
	err := durable.Replace(r.path(name), data.Bytes())
	if mirror.IsFull(err) && r.reserve().release() {
		err = durable.Replace(r.path(name), data.Bytes())
	}
	return err
}

// reserve returns that of the record's mirror. A query has none.
func (r record) reserve() reserve {
	if dir := filepath.Dir(string(r)); filepath.Base(dir) == runsName {
		return reserve(filepath.Dir(dir))
	}
	return reserve(r)
}

func (r record) stop() error { return localrun.RequestStop(string(r)) }

// isAlive reports whether the supervisor may still write the end.
func (r record) isAlive(ctx context.Context) bool {
	status, err := localrun.Read(string(r))
	if err != nil {
		info, err := os.Stat(string(r))
		return err == nil && time.Since(info.ModTime()) < startLimit
	}
	if status.HasExited() {
		return false
	}
	if status.IsOnThisHost() && !status.IsRunning() && r.isSupervisedBy(status.PID) { // on a full disk, it cannot write its status
		return true
	}
	localrun.Confirm(ctx, status)
	return status.IsRunning()
}

// isSupervisedBy reports whether a process of this machine was started for the record.
func (r record) isSupervisedBy(pid int) bool {
	env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid)) // it may have exited
	return bytes.Contains(env, []byte(recordVariable+"="+string(r)+"\x00"))
}

// state returns the state of the record's command.
func (r record) state(ctx context.Context) (Run, error) {
	var c storedCommand
	if err := r.read(commandFile, &c); err != nil {
		return Run{}, err
	}
	run := Run{ID: c.ID, Key: c.Key, Values: c.Values, Out: c.Out, With: c.Rules.With, IsSettled: r.has(settledFile)}
	if r.has(endFile) || run.IsSettled || !r.isAlive(ctx) { // the supervisor may just have written its end
		if run.End = new(End); r.read(endFile, run.End) != nil {
			run.End = &End{ExitCode: exit.Failure, IsLost: true}
		}
	}
	if status := r.status(); status != nil {
		run.Status, run.Elapsed = &status.Info, time.Since(status.Submitted)
	}
	return run, nil
}

// status returns the record that the command itself keeps for `agent job`, or nil before it has submitted a run.
func (r record) status() *localrun.Record {
	status, _ := localrun.Read(r.path(statusLink)) // it is missing until then
	return status
}

// follow writes the events of the record's command.
func (r record) follow(ctx context.Context, stream *mirror.Stream, request FollowRequest) error {
	stdout := localrun.Tail{Path: r.path(localrun.StdoutFile), To: eventWriter{stream, false}, Offset: request.From.Stdout}
	stderr := localrun.Tail{Path: r.path(localrun.StderrFile), To: eventWriter{stream, true}, Offset: request.From.Stderr}
	var shown time.Time
	for began := time.Now(); ; {
		early := localrun.StderrSize(string(r)) // measured first: if there is no status afterwards, it has no output of tasks
		run, err := r.state(ctx)
		if err != nil {
			return err
		}
		isLast := run.End != nil || request.UntilSubmitted && run.Status != nil
		switch {
		case !request.UntilSubmitted:
			err = errors.Join(stdout.CopyNew(), stderr.CopyNew())
		case run.Status != nil:
			err = stderr.CopyUpTo(run.Status.EarlyStderr)
		default:
			err = stderr.CopyUpTo(early)
		}
		if err == nil && (isLast || run.Status != nil && !run.Status.Updated.Equal(shown)) {
			if err = writeReply(stream, Event{Run: &run, IsLast: isLast}); !isLast {
				shown = run.Status.Updated
			}
		}
		if err != nil || isLast {
			return err
		}
		if err := wait.Sleep(ctx, min(minFollowPoll+time.Since(began)/followPollShare, maxFollowPoll)); err != nil {
			return err
		}
	}
}

// eventWriter sends output as events.
type eventWriter struct {
	stream   *mirror.Stream
	isStderr bool
}

func (w eventWriter) Write(b []byte) (int, error) {
	return len(b), writeReply(w.stream, Event{Output: b, IsStderr: w.isStderr})
}

func (s server) runsDir() string { return filepath.Join(s.state, runsName) }

// find returns the record with an ID, which may not exist.
func (s server) find(id string) record {
	if query := record(filepath.Join(s.queries, id)); query.has(commandFile) {
		return query
	}
	return record(filepath.Join(s.runsDir(), id))
}

// runs returns the commands of the mirror, the newest first.
func (s server) runs(ctx context.Context) (runs []Run) {
	entries, _ := os.ReadDir(s.runsDir()) // it is missing until the first command
	for _, e := range slices.Backward(entries) {
		if run, err := record(filepath.Join(s.runsDir(), e.Name())).state(ctx); err == nil { // otherwise it has not started
			runs = append(runs, run)
		}
	}
	return runs
}

// settle marks commands as fetched, and removes what only that has needed. Queries leave nothing.
func (s server) settle(ids []string) (err error) {
	for _, id := range ids {
		r := s.find(id)
		if filepath.Dir(string(r)) == s.queries {
			err = errors.Join(err, os.RemoveAll(string(r)))
			continue
		}
		err = errors.Join(err, os.WriteFile(r.path(settledFile), nil, 0o600), os.RemoveAll(r.path(listingFile)),
			os.RemoveAll(r.path(stdinFile)), os.RemoveAll(r.path(removalsFile)))
	}
	return err
}

const (
	// maxSettled is how many of the newest records are kept after their files were fetched.
	maxSettled = 10
	// maxAbandonedAge is how long the record of a query, or one that was never completed, is kept after its last change.
	maxAbandonedAge = 24 * time.Hour
)

// prune removes the old records of a directory. It ignores errors: a later command tries again.
func (s server) prune(dir string) {
	entries, _ := os.ReadDir(dir)
	for i, e := range entries {
		r := record(filepath.Join(dir, e.Name()))
		info, err := e.Info()
		isAbandoned := err == nil && time.Since(info.ModTime()) > maxAbandonedAge && (dir == s.queries || !r.has(commandFile))
		if isAbandoned || i < len(entries)-maxSettled && r.has(settledFile) {
			_ = os.RemoveAll(string(r))
		}
	}
}

// create writes the files with which a command starts. The command comes last, because it makes the record visible.
func (r record) create(c storedCommand, stdin io.Reader, stdinBytes int64) error {
	if err := os.MkdirAll(string(r), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(r.path(stdinFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, stdin, stdinBytes)
	err = errors.Join(err, f.Close())
	for _, name := range []string{localrun.StdoutFile, localrun.StderrFile} {
		err = errors.Join(err, os.WriteFile(r.path(name), nil, 0o600))
	}
	if err != nil {
		return err
	}
	return r.write(commandFile, c)
}
