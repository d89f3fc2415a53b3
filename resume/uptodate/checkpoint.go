package uptodate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/resume/untraced"
)

// derivedFile has a line of JSON for each derivedState. A later one replaces an earlier one with its key.
const derivedFile = "checkpoint-files"

// TaskKey identifies the task of some units by its command line and the present state of its items' files. It changes when a run starts
// over, even if that run dies before it has removed anything. It may be called concurrently.
func (p *Progress) TaskKey(units []int32) string {
	plan, sum := p.run.plan, xxh3.NewSeed(uint64(p.since))
	for i, unit := range units {
		_, _ = fmt.Fprintf(sum, "%q", plan.Key(int(unit)))
		for item := range plan.items(units[i : i+1]) {
			_, _ = fmt.Fprintf(sum, "%q %d", plan.Name(item), p.run.repeats[int32(item)])
			if !plan.hasPieces() { // the name of a piece identifies its content
				files := stamp.Stat(plan.Paths(item), plan.Files)
				_, _ = fmt.Fprint(sum, files.Stamp.Visible, files.Changed)
			}
		}
	}
	return fmt.Sprintf("%x", sum.Sum128().Bytes())
}

// derivedState is the state of the paths that the command derives from the items of a task, at the start of the task's last run.
type derivedState struct {
	Key   string
	Paths []derivedPath
}

type derivedPath struct {
	Stamp uint64
	Input bool // the task has ended without writing to it
}

// Checkpoints removes the checkpoints whose tasks have read files that have changed since. TaskKey cannot cover the files that the command
// derives from an item, because some of them are the task's logs.
type Checkpoints struct {
	progress *Progress
	file     string
	finder   *untraced.NamedFinder
	states   map[string]derivedState
	removed  examples
}

// Checkpoints begins the revision of checkpoints: call Revise for each task and then Save, before any task starts.
func (p *Progress) Checkpoints() (*Checkpoints, error) {
	c := &Checkpoints{progress: p, file: filepath.Join(p.run.dir, derivedFile), finder: untraced.NewNamedFinder(p.run.paths),
		states: map[string]derivedState{}}
	data, err := os.ReadFile(c.file)
	if p.startsOver || errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	for line := range bytes.Lines(data) {
		var s derivedState
		if json.Unmarshal(line, &s) == nil { // the last line may be incomplete
			c.states[s.Key] = s
		}
	}
	return c, err
}

func (c *Checkpoints) globs(units []int32) (globs []string) {
	plan := c.progress.run.plan
	for item := range plan.items(units) {
		globs = append(globs, plan.namedGlobs(item)...)
	}
	return globs
}

// Revise removes the checkpoint directory of a task if it is stale, and reports whether the task has a checkpoint then.
func (c *Checkpoints) Revise(units []int32, key, dir string) (bool, error) {
	entries, _ := os.ReadDir(dir) // most have none
	kept := len(entries) > 0
	old, now := c.states[key].Paths, derivedState{Key: key}
	for i, glob := range c.globs(units) {
		set := c.finder.Find(glob)
		now.Paths = append(now.Paths, derivedPath{Stamp: set.Version()})
		if kept && i < len(old) && c.hasUserChange(old[i], &set) {
			c.removed.add(shellscript.Unescape(glob))
			if err := rmtree.Tree(dir); err != nil {
				return false, err
			}
			kept = false
		}
	}
	if len(now.Paths) > 0 {
		c.states[key] = now
	}
	return kept, nil
}

// hasUserChange reports whether a path has changed, and not by the task itself.
func (c *Checkpoints) hasUserChange(old derivedPath, now *untraced.NamedSet) bool {
	if now.Entries > runpath.MaxListed || old.Stamp == now.Version() {
		return false
	}
	return old.Input || !journal.AnyHas(c.progress.earlierRuns, now.Changed)
}

// Save records the state of the files, and reports what Revise has found.
func (c *Checkpoints) Save() error {
	notes := c.removed.appendTo(nil, "discarded the checkpoint of %s whose other files have changed", "task")
	for _, note := range notes {
		c.progress.run.opts.Notify(note)
	}
	var lines []byte
	for _, s := range c.states {
		lines = s.appendTo(lines)
	}
	return durable.Replace(c.file, lines)
}

func (s derivedState) appendTo(lines []byte) []byte {
	line, _ := json.Marshal(s) // it has only strings, numbers and booleans
	return append(append(lines, line...), '\n')
}

// Failed notes the files that a task has left as they were. A change to them is then not its own, even during this run.
func (c *Checkpoints) Failed(units []int32) error {
	state, ok := c.states[c.progress.TaskKey(units)]
	if !ok {
		return nil
	}
	for i, glob := range c.globs(units) {
		s := c.finder.Find(glob)
		state.Paths[i].Input = !s.Stale && s.Version() == state.Paths[i].Stamp
	}
	f, err := os.OpenFile(c.file, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	return durable.AppendAndClose(f, state.appendTo(nil))
}
