package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// diskCheckInterval is how often the disk use of executions is measured.
const diskCheckInterval = time.Second

// spaceRequest describes the directories of a partition. shard is nil without a split.
func (w *Worker) spaceRequest(r *execution.Run, partition, attempt uint32, shard *sheaf.Shard) sandbox.Request {
	d := runState(r)
	in := w.ensureInputs(d)
	req := sandbox.Request{
		Run: r.BaseID(), Partition: partition, Attempt: attempt, Store: d.store,
		Outputs: d.job.Outputs, Whole: true, Stager: in.stager, Reusable: r.Kind() != wire.Kind_KIND_REDUCE, User: d.user,
	}
	req.Shard, req.Broadcasts = in.whole.CutBroadcasts(d.job)
	var own sheaf.Shard
	if shard != nil {
		own, req.Broadcasts = shard.CutBroadcasts(d.job)
		if !d.readsWhole() {
			req.Shard, req.Whole = own, false
			if s := d.job.Split; s.Batched() && s.Columns() != nil {
				req.Shard.Data = own.Data[:1] // the other rows have no files
			}
		}
	}
	if d.job.Task.Workspace != nil {
		req.Workspace = d.task.Workspace(partition, attempt, string(sheaf.NewExecutionID(req.Run, int(partition), attempt)), &own)
	}
	if len(d.job.Inputs) > 0 {
		req.Gather = w.gatherInputs(d)
	}
	return req
}

// stage creates the directories of x off the loop.
func (w *Worker) stage(x *execution.Execution) {
	if x.Prefetch != nil {
		if e, ok := x.Prefetch.Data.(*earlyStaging); ok {
			w.useEarlyStaging(x, e)
			return
		}
	}
	req := w.spaceRequest(x.Run, x.Partition, x.Attempt, x.Shard)
	if x.Worker != nil {
		req.Owner = w.slotFor(x).space.Dir
	}
	spawn := w.goDisk
	if x.Kind == wire.Kind_KIND_REDUCE { // takes long and waits for other nodes
		req.Gather, spawn = w.gather(x), w.jobs.Go
	}
	if in := runState(x.Run).inputs; in.fetches != nil {
		spawn = func(job func()) { w.goLimited(in.fetches, job) }
	}
	restores := runState(x.Run).job.Task.Checkpoint
	if restores && x.Attempt > 1 { // may wait for other nodes
		spawn = w.jobs.Go
	}
	ctx, cancel := context.WithCancel(w.ctx)
	ensureTask(x).unstage = cancel
	if x.Prefetch != nil { // the staging now waits for it, and nobody does afterwards
		context.AfterFunc(ctx, x.Prefetch.Stop)
	}
	spawn(func() {
		space, err := w.cfg.Spaces.Create(ctx, req)
		var from checkpointOrigin
		if err == nil && restores {
			if from, err = w.restoreCheckpoint(ctx, req, space); err == nil {
				err = sandbox.Chown(req.User, space.CheckpointDir())
			}
			if err != nil {
				err = errors.Join(err, w.cfg.Spaces.Release(space, false))
			}
		}
		w.post(func() {
			cancel()
			switch {
			case err == nil:
				ensureTask(x).space, ensureTask(x).restored = space, from
				w.core.Staged(x, w.now)
			case isNoSpace(err) && ctx.Err() == nil && x.Stop != execution.StopKilled:
				w.stageLater(x, err)
			case errors.Is(err, sandbox.ErrOutputs):
				w.core.StageFailed(x, sheaf.FailOutput, withHint(err))
			default:
				w.core.StageFailed(x, sheaf.FailStage, withHint(err))
			}
		})
	})
}

// isNoSpace reports whether err means a full disk. This is not the task's fault, and may be temporary.
func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// stageLater retries the staging after a while. Until then the node rejects further work.
func (w *Worker) stageLater(x *execution.Execution, err error) {
	w.setRejecting(err)
	time.AfterFunc(noSpaceDelay, func() {
		w.post(func() {
			w.setRejecting(nil)
			w.stage(x)
		})
	})
}

// collect digests the outputs of x if they are wanted, and removes the rest.
func (w *Worker) collect(x *execution.Execution) {
	t := ensureTask(x)
	d := runState(x.Run)
	wanted := x.Result.KeepsOutput() && x.Stop != execution.StopKilled
	limit, files, keeps := int64(d.job.Task.Resources.Limits().Disk), d.job.Task.WorkingFiles(), keepsFailed(x)
	inWorkspace := wanted && x.Worker != nil && x.Run.Workspace
	ctx, exited := w.ctx, x.Result.Outcome != sheaf.OutcomeLost
	saves := savesCheckpoint(x) && t.space != nil
	var logs *logWriter // one that has written everything
	if x.Exited {
		logs = t.logWriter
	}
	w.goDisk(func() {
		h := collectResult{}
		if t.space != nil && exited { // also after a failure, so that the next execution can use the workspace
			var open error
			if inWorkspace {
				open = checkProjectClosed(t.space)
			}
			if err := t.space.CollectWorkspace(ctx); err != nil && wanted {
				h = collectResult{kind: sheaf.FailOutput, err: errors.New(withHint(err))}
			} else if inWorkspace {
				if err := cmp.Or(open, checkWorkspaceClosed(t.space)); err != nil {
					h = collectResult{kind: sheaf.FailOutput, err: err}
					w.post(func() { w.killProcess(w.slotFor(x).process) })
				}
			}
		}
		var onlyLinks bool
		if t.space != nil && h.err == nil && exited && d.job.Task.IsShell() {
			var err error
			onlyLinks, err = t.space.DropLinks(d.job.Inputs, files)
			if err != nil && wanted {
				h = collectResult{kind: sheaf.FailOutput, err: errors.New(withHint(err))}
			}
		}
		if t.space != nil && h.err == nil {
			h = collect(ctx, t.space, files, wanted, limit)
			h.leftovers = wanted && t.space.WroteToInputs()
		}
		if (!wanted || h.err != nil) && len(d.job.Outputs) > 0 && !(keeps && w.keepFailed(ctx, x, t.space, files, limit)) {
			if err := d.store.DeleteOutput(storeKey(x.Partition, x.Attempt)); err != nil {
				w.log.Warn("cannot delete output", "execution", x.ID, "error", err)
			}
		}
		if logs != nil {
			_, _ = logs.logs.Write(true, h.note) // only a note
			logs.finalize()
		}
		var unsaved error
		if saves {
			h.manifest, h.digest, unsaved = saveCheckpoint(ctx, d.store, storeKey(x.Partition, x.Attempt), t, limit)
		}
		if t.space != nil {
			if err := w.cfg.Spaces.Release(t.space, wanted); err != nil {
				w.log.Warn("cannot remove directories", "execution", x.ID, "error", err)
			}
		}
		w.post(func() {
			if ctx.Err() != nil {
				return // its state is unknown; the next process finds it without a record
			}
			if h.err != nil {
				w.core.CollectFailed(x, h.kind, h.err.Error())
				return
			}
			if unsaved != nil {
				text := x.Result.Text
				text.Message = execution.Clip(text.Message+"; its checkpoint cannot be saved: "+unsaved.Error(), execution.MaxMessage)
			}
			if h.note != nil && logs == nil && w.openLogs(x, t) {
				_, _ = t.logs.Write(true, h.note) // the log is in memory
			}
			t.manifest, t.leftovers = h.manifest, t.leftovers && !onlyLinks || h.leftovers
			w.core.Collected(x, h.digest)
		})
	})
}

// forgetSpaces removes the directories of a run's executions, off the loop.
func (w *Worker) forgetSpaces(run sheaf.RunID) {
	w.goDisk(func() {
		if err := w.cfg.Spaces.DropSpares(run); err != nil {
			w.log.Warn("cannot remove directories", "run", run, "error", err)
		}
		w.post(func() {
			// After a retry, executions may be creating their directories there.
			if w.core.Run(run) == nil && w.core.Run(execution.RunKey(run, wire.Kind_KIND_REDUCE)) == nil {
				w.cfg.Spaces.ForgetRun(run)
			}
		})
	})
}

// collectResult is the result of a collect.
type collectResult struct {
	manifest  []byte
	digest    [32]byte
	leftovers bool   // the task wrote files to its inputs, which are not kept
	note      []byte // for its stderr
	kind      sheaf.FailureKind
	err       error
}

// emptyDirNote returns a line about the first empty directory of the outputs, or nil. Those that had the job's files do not count.
func emptyDirNote(dirs []sheaf.File, files []sheaf.JobFile) []byte {
	for _, dir := range dirs {
		if !slices.ContainsFunc(files, func(f sheaf.JobFile) bool { return strings.HasPrefix(f.Path, dir.Path) }) {
			return fmt.Appendf(nil, "[… output %q does not keep empty directories such as %q: write a file into them …]\n",
				dir.Output, output.Clip(dir.Path))
		}
	}
	return nil
}

func collect(ctx context.Context, space *sandbox.Space, files []sheaf.JobFile, wanted bool, limit int64) collectResult {
	if !wanted {
		return collectResult{}
	}
	if err := space.Verify(); err != nil {
		return collectResult{kind: sheaf.FailStage, err: err}
	}
	if len(space.Outputs) == 0 {
		return collectResult{digest: output.Digest(nil)}
	}
	if err := space.DropFiles(files); err != nil {
		return collectResult{kind: sheaf.FailOutput, err: err}
	}
	m, err := output.Collect(ctx, space.Outputs, output.Limits{Bytes: limit})
	if err != nil {
		kind := sheaf.FailOutput
		if sheaf.ClassOf(err) == sheaf.TooLarge {
			kind = sheaf.FailDisk
		}
		return collectResult{kind: kind, err: err}
	}
	b := m.Encode()
	return collectResult{manifest: b, digest: output.Digest(b), note: emptyDirNote(m.EmptyDirs, files)}
}

// diskWatch is the state of measuring disk use; one pass runs at a time.
type diskWatch struct {
	busy bool
	last time.Time
}

// watchDisk measures the disk use of executions past YoungAge, and stops those over their limit.
func (w *Worker) watchDisk(list []*execution.Execution) {
	if len(list) == 0 || w.diskWatch.busy || w.now.Sub(w.diskWatch.last) < diskCheckInterval {
		return
	}
	type watched struct {
		id    string
		space *sandbox.Space
		limit int64
	}
	var all []watched
	for _, x := range list {
		t := ensureTask(x)
		limit := int64(runState(x.Run).job.Task.Resources.Limits().Disk)
		if t.space != nil && limit > 0 {
			space := t.space
			if x.Worker != nil {
				space = w.slotFor(x).space.Usage(space)
			}
			all = append(all, watched{x.ID, space, limit})
		}
	}
	w.diskWatch.busy, w.diskWatch.last = true, w.now
	w.jobs.Go(func() {
		var exceeded []string
		for _, a := range all {
			if a.space.Used(a.limit) > a.limit {
				exceeded = append(exceeded, a.id)
			}
		}
		w.post(func() {
			w.diskWatch.busy = false
			for _, id := range exceeded {
				if x := w.core.Find(id); x != nil {
					w.core.OverDisk(x, w.now)
				}
			}
		})
	})
}
