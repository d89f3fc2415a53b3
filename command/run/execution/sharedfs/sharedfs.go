// Package sharedfs runs tasks on nodes that see the caller's files at the same paths.
package sharedfs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/run/checkpoint"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/shareddir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

var (
	// ErrOtherUser is why the caller may not move files out of the directory that a node has created for {out}.
	ErrOtherUser = errors.New("the agent runs as another user, who owns the task's {out}")
	// errItemTaken fails a task whose exit code means nothing.
	errItemTaken = errors.New("it ran again without its item, which an earlier attempt had moved to its {out}")
)

// Transport runs tasks in the caller's directory. Each attempt has its own hidden directory for {out}, because one that was given up may
// still be writing.
type Transport struct {
	ui          *output.UI
	work        *workload.Work
	out         *place.Out
	checkpoints *checkpoint.Store
	scratch     *execution.Scratch
}

// New returns the transport of a run.
func New(ui *output.UI, in execution.Inputs, temp *execution.Scratch) *Transport {
	return &Transport{ui: ui, work: in.Work, out: in.Out, checkpoints: in.Checkpoints, scratch: temp}
}

// Describe sets the command of a job. configure names the directories that the nodes must share.
func (t *Transport) Describe(ctx context.Context, spec *flagjob.InPlace) (configure func(*sheaf.Job), err error) {
	w := t.work
	outDir := ""
	if w.Command.UsesOut() {
		if err := t.out.Dir.Share(); err != nil {
			return nil, err
		}
		outDir = sheaf.EscapeTemplate(t.out.ForCommand(t.out.Dir.AttemptPrefix())) + "${partition.index}-${attempt}" + outdir.TaskSuffix
		w.Command.SetOutDir(outDir)
	}
	stdin, err := t.scratch.SpoolStdin(ctx, t.ui, w)
	if err != nil {
		return nil, err
	}
	stdin = sheaf.EscapeTemplate(stdin)
	if err := t.writePieces(ctx); err != nil {
		return nil, err
	}
	if err := w.DescribeCommand(spec, t.out.Staging); err != nil {
		return nil, err
	}
	if w.Pieces != nil && w.Request.Pieces.Pipe {
		stdin = w.AddPartitionColumn(spec.Split, "stdin", func(partition int) string { return w.List.Piece(w.FirstItem(partition)).Path })
	}
	spec.Argv = wrap(w, spec.Argv, prelude{dirs: w.OutDirTemplates(spec.Split, outDir), stdin: stdin, locks: t.checkpoints.IsLocked(),
		umask: workload.CallerUmask})
	dirs, err := t.listSharedDirs()
	if err != nil {
		return nil, err
	}
	if err := t.checkpoints.PrepareAll(); err != nil {
		return nil, err
	}
	return func(job *sheaf.Job) {
		workload.SetMeta(job, shareddir.Meta, shareddir.Encode(dirs...))
		if w.Command.UsesOut() {
			workload.SetMeta(job, shareddir.OutMeta, shareddir.EncodeOut(t.out.Dir.AttemptPrefix(), outdir.TaskSuffix))
		}
	}, nil
}

// writePieces writes the piece of each partition to a file that the nodes see.
func (t *Transport) writePieces(ctx context.Context) error {
	w := t.work
	if w.Pieces == nil {
		return nil
	}
	for partition := range w.Plan.Len() {
		if err := w.Pieces.Stage(ctx, w.FirstItem(partition)); err != nil {
			return err
		}
	}
	return nil
}

// Attach makes a submission commit the {out} of its tasks. They have written all other files to their places.
func (t *Transport) Attach(s *execution.Submission) {
	s.Files = receiver{t.work, t.out}
	s.Written = func(e api.Ended) string {
		if e.Attempt != 1 || t.work.Plan == nil || t.out.Dir.ForBucket { // Receive has more to do for those
			return ""
		}
		return t.out.Dir.Attempt(e.Partition, e.Attempt)
	}
}

// WarnAboutRun does nothing: tasks miss no files.
func (t *Transport) WarnAboutRun() {}

// Close does nothing.
func (t *Transport) Close() {}

type receiver struct {
	work *workload.Work
	out  *place.Out
}

func (r receiver) NoteEnd(e api.Ended, _ *deps.Trace) error {
	if r.work.Command.UsesOut() && r.out.Dir.RestoreEarlier(e.Partition, e.Attempt) {
		return errItemTaken
	}
	return nil
}

func (r receiver) Receive(e api.Ended) (receipt execution.Receipt, err error) {
	if !r.work.Command.UsesOut() {
		return receipt, nil
	}
	if r.out.Dir.IsInspected(e.Partition) {
		receipt.Outputs, err = r.out.Commit(e.Partition)
		return receipt, err
	}
	attemptDir := r.out.Dir.Attempt(e.Partition, e.Attempt)
	isForeign := !userfile.IsWritable(attemptDir)
	dir, err := r.out.PrepareReceipt(e.Partition)
	if err == nil {
		err = errors.Join(os.RemoveAll(dir), os.Rename(attemptDir, dir))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return receipt, fmt.Errorf("the task's {out} is not in %q: use a directory for -o that the nodes share with you",
			r.work.Request.Output.Dir)
	}
	if err != nil {
		return receipt, fmt.Errorf("take the {out} of the task from the shared file system: %w", err)
	}
	receipt.Outputs, err = r.out.Commit(e.Partition)
	if isForeign && errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: %w", err, ErrOtherUser)
	}
	return receipt, err
}

// Deliver does nothing: tasks write in place.
func (t *Transport) Deliver(context.Context, sheaf.RunID, *sheaf.Job) {}
