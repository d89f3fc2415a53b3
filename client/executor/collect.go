package executor

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/shareddir"
	"github.com/sheaf-run/agent/sheaf"
)

// collector turns the directories of an ended execution into its result.
type collector struct {
	loop      *loop.Loop
	spaces    *sandbox.Root
	logs      *taskLogs
	workers   *workerPool
	deliverer *deliverer
}

// collection is the work on one execution. It is built on the loop, runs off the loop, and then returns to it.
type collection struct {
	id    string
	key   store.Key
	job   *sheaf.Job
	store *store.Run
	space *sandbox.Space // nil if the staging has failed
	files []sheaf.JobFile
	limit int64        // bytes
	shard *sheaf.Shard // nil without a split
	// readUpload returns the content of one of the files that has a Source instead of Data.
	readUpload func(path string) ([]byte, error)

	wanted          bool // its outputs are kept
	hasFailed       bool // by itself, and not because it was stopped
	exited          bool // its task cannot be writing any more
	keepsFailed     bool // the job wants the outputs of a failure
	inWorker        bool // its task's process is still alive
	savesCheckpoint bool // see [savesCheckpoint]
	hadCheckpoint   bool // it started with one
	hasStdout       bool
	logWriter       *logWriter // one that has written everything, or nil

	manifest    []byte
	bytes       int64 // of its files
	digest      [sha256.Size]byte
	content     uint64 // see [output.Manifest.Content]; 0 without files
	hasFiles    bool   // its outputs have any
	emptyOutput string // one that needs files and has none
	isClean     bool   // a shell has left nothing in its working directory
	wroteInputs bool   // it wrote files to its inputs, which are not kept
	note        []byte // for its stderr
	killWorker  bool   // its worker still has a file open
	lostInput   bool   // it must run again, whatever its outcome; see [sandbox.Space.LostStoredInput]
	unsaved     error  // why the checkpoint was not saved
}

// collectError is a failure of a collection.
type collectError struct {
	kind    sheaf.FailureKind
	message string
}

// collect digests the outputs of x if they are wanted, and removes the rest.
func (c *collector) collect(x *execution.Execution) {
	d, t := runState(x.Run), ensureTask(x)
	killed, lost := x.Stop == execution.StopKilled, x.Result.Outcome == sheaf.OutcomeLost
	run := x.Run.ID
	work := &collection{
		id: x.ID, key: storeKey(x.Partition, x.Attempt), job: d.job, store: d.store, space: t.space,
		files: d.job.Task.WorkingFiles(), limit: d.diskLimit(), shard: x.Shard,
		readUpload:      func(path string) ([]byte, error) { return c.spaces.ReadFile(run, path) },
		wanted:          x.Result.KeepsOutput() && !killed,
		hasFailed:       x.Result.Outcome == sheaf.OutcomeFailed && x.Stop == execution.StopNone,
		exited:          !lost,
		keepsFailed:     d.job.Failure.KeepOutput && !killed && !lost,
		inWorker:        x.Worker != nil,
		savesCheckpoint: t.space != nil && savesCheckpoint(x),
		hadCheckpoint:   t.restored.attempt > 0,
		hasStdout:       t.log.hasStdout,
	}
	if x.Exited {
		work.logWriter = t.log.writer
	}
	c.loop.GoDisk(func() {
		failure := c.run(c.loop.Context(), work)
		work.wanted = work.wanted && failure == nil
		c.loop.Post(func() { c.deliverer.send(x, work, func() { c.finish(x, work, failure) }) })
	})
}

// run runs off the loop.
func (c *collector) run(ctx context.Context, work *collection) (failure *collectError) {
	// A failure may be ignored, and then has wanted outputs too.
	hasResult := work.wanted || work.hasFailed || work.savesCheckpoint
	if work.lostInput = hasResult && work.space != nil && work.space.LostStoredInput(work.hasFailed); work.lostInput {
		work.wanted, work.keepsFailed, work.savesCheckpoint = false, false, false
	}
	if work.space != nil && work.exited && work.job.Task.IsShell() {
		var err error
		if work.isClean, err = work.space.TakeDirs(work.job, work.files); err != nil && work.wanted {
			failure = &collectError{sheaf.FailOutput, withHint(err)}
		}
	}
	if work.wanted && failure == nil { // before anything else reads them, and takes the error
		if err := work.syncOutputs(c.spaces); err != nil {
			failure = &collectError{sheaf.FailOutput, err.Error()}
		}
	}
	if work.space != nil {
		failure = cmp.Or(failure, work.gather(ctx))
	}
	if (failure != nil || !work.wanted) && len(work.job.Outputs) > 0 {
		c.discardOutputs(ctx, work)
	}
	if work.logWriter != nil {
		_, _ = work.logWriter.logs.Write(true, work.note) // only a note
		work.logWriter.finalize()
	}
	if work.savesCheckpoint {
		work.manifest, work.digest, work.unsaved = saveCheckpoint(ctx, work)
	}
	if work.space != nil {
		if err := c.spaces.Release(work.space, work.wanted); err != nil {
			c.loop.Log.Warn("cannot remove directories", "execution", work.id, "error", err)
		}
	}
	return failure
}

// syncOutputs finds the writes that a network file system has rejected.
func (c *collection) syncOutputs(spaces *sandbox.Root) error {
	err := shareddir.SyncOut(c.job.Meta, uint32(c.key.Partition), c.key.Attempt)
	if c.space != nil && spaces.IsOnNetwork() {
		for _, o := range c.space.Outputs {
			err = cmp.Or(err, netfs.SyncTree(o.Host))
		}
	}
	return err
}

// finish reports a collection to the core.
func (c *collector) finish(x *execution.Execution, work *collection, failure *collectError) {
	if c.loop.Stopping() {
		return // its state is unknown; the next process finds it without a record
	}
	if work.killWorker {
		c.workers.slot(x).process.kill()
	}
	if work.lostInput {
		c.loop.Core.Repeat(x)
		return
	}
	if failure != nil {
		c.loop.Core.CollectFailed(x, failure.kind, failure.message)
		return
	}
	if work.unsaved != nil {
		text := x.Result.Text
		text.Message = execution.Clip(text.Message+"; its checkpoint cannot be saved: "+work.unsaved.Error(), execution.MaxMessage)
	}
	t := ensureTask(x)
	if work.note != nil && work.logWriter == nil && c.logs.open(x) {
		_, _ = t.log.store.Write(true, work.note) // the log is in memory
	}
	t.manifest, x.Result.HasObjects = work.manifest, x.Run.Uploads && output.HasObjects(work.manifest)
	d := runState(x.Run)
	x.Result.Content = work.content
	d.largestOutput = max(d.largestOutput, work.bytes)
	if work.wanted && x.Stop != execution.StopKilled {
		c.deliverer.count(x, work)
	}
	if work.job.Task.IsShell() && !work.inWorker { // the driver has seen its inputs, or has taken the directory for an output
		t.leftovers = !work.isClean
	}
	t.wroteInputs, t.hasFiles = work.wroteInputs, work.hasFiles
	c.loop.Core.Collected(x, work.digest)
}

// gather moves the task's files into its outputs, and digests them if they are wanted.
func (c *collection) gather(ctx context.Context) *collectError {
	if c.exited { // also after a failure, so that the next execution can use the workspace
		if failure := c.gatherWorkspace(ctx); failure != nil {
			return failure
		}
	}
	if !c.wanted {
		return nil
	}
	failure := c.digestOutputs(ctx)
	c.wroteInputs = c.space.WroteToInputs()
	if c.wroteInputs && slices.ContainsFunc(c.job.Inputs, isDownloaded) {
		c.note = append(c.note, discardedNote...)
	}
	return cmp.Or(failure, c.checkResultKept(), c.checkEmptyOutput())
}

// discardedNote is for a task that has written beside a downloaded file.
const discardedNote = "[… warning: what the task has written beside its input, or into it, is discarded, because that is a copy: " +
	"write to an output, such as {out} …]\n"

func isDownloaded(in sheaf.Input) bool {
	scheme, _, _ := strings.Cut(in.Source, "://")
	return slices.Contains([]string{"s3", "gs", "http", "https", "ipfs"}, scheme)
}

// gatherWorkspace collects the files that the task has written in its workspace. A worker must have closed them.
func (c *collection) gatherWorkspace(ctx context.Context) *collectError {
	checksClosed := c.wanted && c.inWorker && c.job.Task.Workspace != nil
	var open error
	if checksClosed {
		open = checkProjectClosed(c.space)
	}
	err := c.space.CollectWorkspace(ctx)
	if err != nil && c.wanted {
		return &collectError{sheaf.FailOutput, withHint(err)}
	}
	if checksClosed && open == nil {
		open = checkOutputsClosed(c.space.Outputs)
	}
	if open != nil {
		c.killWorker = true
		return &collectError{sheaf.FailOutput, open.Error()}
	}
	return nil
}

func (c *collection) digestOutputs(ctx context.Context) *collectError {
	if err := c.space.Verify(); err != nil {
		return &collectError{sheaf.FailStage, err.Error()}
	}
	if len(c.space.Outputs) == 0 {
		c.digest = output.Digest(nil)
		return nil
	}
	if err := c.space.DropFiles(c.files); err != nil {
		return &collectError{sheaf.FailOutput, err.Error()}
	}
	m, err := output.CollectAs(ctx, c.space.Outputs, c.space.Aliases, output.Limits{Bytes: c.limit})
	switch {
	case err == nil:
	case sheaf.ClassOf(err) == sheaf.TooLarge:
		return &collectError{sheaf.FailDisk, withHint(err)}
	default:
		return &collectError{sheaf.FailOutput, withHint(err)}
	}
	c.manifest, c.bytes, c.hasFiles = m.Encode(), m.Bytes, len(m.Files) > 0
	c.digest, c.note = output.Digest(c.manifest), emptyDirNote(m.EmptyDirs, c.files)
	if c.hasFiles {
		c.content = m.Content()
	}
	for _, o := range c.job.Outputs {
		if c.job.RequiresFiles(o) && !slices.ContainsFunc(m.Files, func(f sheaf.File) bool { return f.Output == o.Name }) {
			c.emptyOutput = o.Name
		}
	}
	return c.checkBlankName(m.Files)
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

// discardOutputs deletes the outputs of an attempt that does not count, unless the job keeps those of failures.
func (c *collector) discardOutputs(ctx context.Context, work *collection) {
	if work.keepsFailed {
		kept, err := work.keepFailed(ctx)
		if kept {
			return
		}
		if err != nil && ctx.Err() == nil {
			c.loop.Log.Warn("cannot store the output of a failed attempt", "execution", work.id, "error", err)
		}
	}
	if err := work.store.DeleteOutput(work.key); err != nil {
		c.loop.Log.Warn("cannot delete output", "execution", work.id, "error", err)
	}
}

// keepFailed stores the outputs of a failed attempt, and reports whether there were any.
func (c *collection) keepFailed(ctx context.Context) (kept bool, err error) {
	if c.space == nil || len(c.space.Outputs) == 0 {
		return false, nil
	}
	_ = c.space.DropFiles(c.files) // any files that remain are kept too
	m, err := output.CollectAs(ctx, c.space.Outputs, c.space.Aliases, output.Limits{Bytes: c.limit, Lenient: true})
	if err != nil || len(m.Files) == 0 {
		return false, err
	}
	err = c.store.KeepFailed(c.key, m)
	return err == nil, err
}
