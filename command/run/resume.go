package run

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/internal/resulttable"
	"github.com/sheaf-run/agent/sheaf"
)

// stateKey returns what identifies the command among the runs in this directory. It leaves out paths and values, because the next run may
// have others, and flags that do not change results. specific reports whether it identifies the items too.
func (r *Runner) stateKey(args, command []string) (key []string, specific bool) {
	f := &r.itemFlags
	var globs []string
	for _, arg := range args {
		if _, err := os.Lstat(arg); err == nil || !strings.ContainsAny(arg, "*?[{") {
			globs = nil
			break
		}
		globs = append(globs, arg)
	}
	key = []string{"run", strings.Join(command, "\x00"), strings.Join(globs, "\x00"), filepath.Clean(r.outputFlags.dir), f.groupBy, f.rows,
		strconv.FormatBool(f.batchSize > 1 || f.maxBytes > 0)}
	for _, sweep := range f.sweeps {
		name, _, _ := strings.Cut(sweep, "=")
		key = append(key, name)
	}
	if r.setupFlags.isSet() {
		key = append(key, r.setupFlags.name())
	}
	return key, len(globs) > 0 || f.rows != "" && f.rows != "-"
}

// openJournal locks the state of the command and reads its journal. A run of everything continues without one if it
// has to.
func (r *Runner) openJournal(args, command []string) (err error) {
	mode := r.resumeFlags.mode()
	if mode == journal.All && r.outputFlags.dryRun {
		return nil
	}
	key, specific := r.stateKey(args, command)
	if r.state, err = statedir.Open(key...); err != nil {
		if mode != journal.All || specific && errors.Is(err, statedir.ErrLocked) {
			return err
		}
		r.UI.Warnf("this run cannot be resumed: %v", err)
		return nil
	}
	code := r.setupFlags.code(command, r.resumeFlags.with)
	code.OutDir, code.Matched, code.Ignore = r.outputFlags.dir, r.resumeFlags.matched, r.resumeFlags.ignore
	for _, name := range r.taskFlags.envText { // no variable has the name NAME=VALUE
		if value, set := os.LookupEnv(name); set {
			// As a digest, so that its value names no file. Under another name, because words of the command may expand the variable.
			code.Env = append(code.Env, fmt.Sprintf("%s (inherited)=%x", name, sha256.Sum256([]byte(value))))
		}
	}
	for name, value := range r.taskFlags.env {
		code.Env = append(code.Env, name+"="+value)
	}
	if image := r.setupFlags.image.image; image != "" {
		code.Env = append(code.Env, "-image="+image)
	}
	r.journal, err = journal.Open(r.state.Path, journal.Options{Mode: mode, Command: code, DryRun: r.outputFlags.dryRun, Quiet: r.UI.Quiet,
		Notify: func(message string) { r.UI.Notef("%s", output.Escape(message)) }, Warn: r.warnLines,
		Order: func(paths []string) func(a, b string) int { return items.ShellOrder(context.Background(), paths) },
		KeepOutput: func(name string) {
			if r.out != nil {
				r.out.Reserve(name, outdir.Earlier)
			}
		}})
	return err
}

// warnLines prints a warning with the user's names, unless it is "". Its lines stay lines.
func (r *Runner) warnLines(message string) {
	lines := strings.Split(message, "\n")
	for i, line := range lines {
		lines[i] = output.Escape(line)
	}
	if message != "" {
		r.UI.Warn(strings.Join(lines, "\n"))
	}
}

// prepareResume opens the journal if the command has items that it can know, and lets it amend them.
func (r *Runner) prepareResume(o *items.Options, command []string) error {
	mode := r.resumeFlags.mode()
	unlisted := len(o.Args) == 0 && o.Rows == nil && len(o.Sweep) == 0 && o.Stdin == nil
	switch {
	case unlisted && mode == journal.OnlyFailed:
		r.fromStdin, o.Stdin = true, strings.NewReader("") // the journal has the list that was piped into the earlier run
	case unlisted && mode == journal.Resume:
		return exit.Usagef("-resume needs items, but this command runs once\nomit the flag, or name files before --")
	case unlisted:
		return nil
	}
	if err := r.openJournal(o.Args, command); err != nil || mode == journal.All {
		return err
	}
	o.Amend, o.Spent = r.journal.Amend, r.journal.Spent
	return nil
}

func (r *Runner) closeJournal() {
	if r.journal != nil {
		r.journal.Close()
	}
	if r.state != nil {
		r.state.Close()
	}
	r.journal, r.state = nil, nil
}

// planItems plans the items that have to run.
func (r *Runner) planItems() error {
	r.traced = r.wantsTrace()
	if r.list.Kind == items.Staged {
		if r.closeJournal(); r.resumeFlags.mode() != journal.All {
			return exit.Usagef("-resume and -only-failed do not work with URLs\n" +
				"omit the flag, or make the bucket or each file an input of a jobspec: `agent run FILE` runs only what changed")
		}
		return nil
	}
	if r.journal != nil {
		switch err := r.journal.Start(r.journalPlan()); {
		case err == nil:
			r.noteChangedVariables()
		case r.resumeFlags.mode() != journal.All:
			return err
		default:
			r.UI.Warnf("this run cannot be resumed: %v", err)
		}
	}
	switch {
	case r.resumeFlags.mode() == journal.All:
		r.plan = r.command.Plan(nil)
	case r.list.Batched() && !r.list.Numbered():
		pending, total := r.journal.Batches()
		r.plan = r.list.PlanBatches(total)
		for _, batch := range pending {
			r.plan.Add(batch.Number, batch.Items)
		}
	default:
		r.plan = r.command.Plan(func(item int) bool { return r.journal.State(item) == journal.Pending })
	}
	return nil
}

// describeList describes the list to the journal, whose items are the list's members and whose units are the list's items. readsIndex
// says that tasks read their number from a variable.
func (r *Runner) describeList(readsIndex bool) journal.Plan {
	l := r.list
	p := journal.Plan{Units: l.Len(), Range: l.Members, Files: l.Kind == items.Files, Paths: l.Values, Named: r.command.NamedFiles(),
		WorkDir: r.command.WorkDirWords(), Commands: r.command.IsCommandList(), Sweep: l.Kind == items.Sweep,
		Groups: l.Grouped() || l.Numbered(), Batches: l.Batched() && !l.Numbered(), Cut: r.command.Cut,
		BatchSize: fmt.Sprint(r.itemFlags.batchSize, int64(r.itemFlags.maxBytes)),
		Name:      func(member int) string { return strings.Join(l.Values(member), "\x00") }}
	p.Traced, p.OnCopies = r.traced, r.uploadsFiles()
	p.Remote = !p.OnCopies && r.taskFlags.on != localName
	if l.Kind == items.Pieces {
		p.Name, p.Paths, p.PieceBytes, p.TempDir = l.ID, l.Files, r.pieces.MaxBytes, r.pieces.Dir()
	}
	if l.Kind == items.Rows || l.Kind == items.Sweep {
		p.Columns = l.Columns
	}
	if p.Units > 0 {
		_, p.Items = l.Members(p.Units - 1)
	}
	usesNumber, usesOut := r.command.UsesNumber() || readsIndex, r.command.UsesOut()
	p.Numbered = usesNumber || l.Numbered()
	p.Key = func(item int) (key string) {
		if usesOut {
			key = l.Out(item)
		}
		if usesNumber {
			key += "\x00" + strconv.Itoa(item)
		}
		return key
	}
	return p
}

// logOpener opens the stdout of a partition.
type logOpener func(ctx context.Context, partition int, o api.LogOptions) (io.ReadCloser, error)

// newResult describes the success of a partition to the journal.
func newResult(ctx context.Context, e api.Ended, units []int32, trace *deps.Trace, openLog logOpener) journal.Result {
	stdout := func(w io.Writer) error {
		if _, err := w.Write(e.Stdout); err != nil || !e.More {
			return err
		}
		rest, err := openLog(ctx, e.Partition, api.LogOptions{Attempt: e.Attempt, Offset: int64(len(e.Stdout))})
		if err != nil {
			return err
		}
		_, err = io.Copy(w, rest)
		return errors.Join(err, rest.Close())
	}
	return journal.Result{Units: units, Stdout: stdout, Trace: trace, Started: e.Started,
		Duration: time.Duration(e.DurationMs) * time.Millisecond}
}

// record notes the success of a partition whose outputs are in place.
func (c *collector) record(ctx context.Context, e api.Ended, trace *deps.Trace, outputs []string) {
	if c.journal != nil {
		result := newResult(ctx, e, c.plan.Items(e.Partition), trace, c.openLog)
		result.Outputs, result.Continued = outputs, c.continues(e)
		c.journal.Record(result)
	}
}

// printReasons says why each task of a resumed run would run, for -dry-run.
func (r *Runner) printReasons() {
	for partition := 0; r.resumeFlags.resume && partition < r.plan.Len(); partition++ {
		r.UI.Notef("%s: %s", output.Escape(r.label(partition)), output.Escape(r.journal.Reason(r.plan.Items(partition))))
	}
}

// endReplay prints the stdout of the finished items after the last partition, unless the run was stopped.
func (c *collector) endReplay(ctx context.Context) {
	c.mu.Lock()
	complete := ctx.Err() == nil && c.stdoutErr == nil && c.unfinished() == 0
	c.mu.Unlock()
	if complete && c.journal != nil {
		if output.IgnoreSIGPIPE(); c.stop == nil { // nothing had to run, but stdout may still fail
			c.stop = func(error) {}
		}
		c.replayBefore(c.plan.Len())
		c.journal.HandleLeftovers(c.resumeFlags.prune)
	}
}

// countFinished counts what earlier runs have finished, and enters it into the table of results.
func (c *collector) countFinished() {
	if c.resumeFlags.mode() == journal.All {
		return
	}
	if c.journal.HasReplays() && appendsToData(c.UI.Stdout) {
		c.UI.Warn("stdout is appended to a file, and the stdout of finished items is printed again, so the file may have it twice\n" +
			"write > instead of >>: every run prints the whole output")
	}
	c.counts.Reused = c.journal.FinishedTasks()
	c.counts.Total += c.counts.Reused
	for item := 0; c.table != nil && item < c.list.Len(); item++ {
		if c.journal.State(item) == journal.Done {
			c.table.results[item] = result{state: sheaf.PartitionSucceeded}
		}
	}
}

// replayBefore prints the stdout of the finished items that precede a partition, or of all if there is no such partition.
func (c *collector) replayBefore(partition int) {
	if c.resumeFlags.mode() == journal.All {
		return
	}
	before := math.MaxInt
	if partition < c.plan.Len() && !c.outputFlags.unordered {
		before, _ = c.list.Members(int(c.plan.Items(partition)[0]))
	}
	c.checkStdout(c.journal.Replay(before, c.replay))
}

// replay prints the stdout of a finished task that had count members, starting with first.
func (c *collector) replay(first, count int, stdout io.Reader) error {
	item, tag := c.list.Item(first), ""
	if c.outputFlags.tag {
		tag = output.Escape(c.list.TaskName(first, count)) + "\t"
	}
	if c.replayBuffer == nil {
		c.replayBuffer = make([]byte, 64<<10)
	}
	var line resulttable.LastLine
	for {
		n, readErr := stdout.Read(c.replayBuffer)
		if c.table != nil {
			_, _ = line.Write(c.replayBuffer[:n]) // it never fails
		}
		if err := c.console.write(false, tag, c.replayBuffer[:n]); err != nil {
			return err
		}
		if errors.Is(readErr, io.EOF) {
			break
		} else if readErr != nil {
			return readErr
		}
	}
	if c.table != nil {
		c.mu.Lock()
		c.table.results[item].lastLine = line.String()
		for _, item := range c.journal.BatchOf(first) {
			c.table.results[item].lastLine = line.String()
		}
		c.mu.Unlock()
	}
	return c.console.endLines(c.outputFlags.tag)
}
