package journal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/statedir"
)

// derivedFile has a line of JSON for each derivedState. A later one replaces an earlier one with its key.
const derivedFile = "checkpoint-files"

// StartsOver reports whether nothing that tasks of the earlier run have left may be used: that was not requested, or the command has
// changed.
func (j *Journal) StartsOver() bool { return j.startsOver }

// hasStaleCheckpoints reports whether there are checkpoints that count no more. Their attempts are results without a trace.
func (r *revision) hasStaleCheckpoints() bool {
	if saved, _ := fs.Glob(os.DirFS(r.dir), "checkpoints/*/checkpoint/*"); len(saved) == 0 { // the pattern is valid
		return false
	}
	script := r.lastScriptChange()
	return r.change.untraced != "" || script.path != "" && script.time > r.earlier.lastRun().Start
}

// TaskKey identifies the task of some units by its command line and the present state of its items' files. It changes when a run starts
// over, even if that run dies before it has removed anything. Unlike the other methods it may be called concurrently.
func (j *Journal) TaskKey(units []int32) string {
	sum := xxh3.NewSeed(uint64(j.since))
	for _, unit := range units {
		_, _ = fmt.Fprintf(sum, "%q", j.plan.Key(int(unit)))
		for i, end := j.plan.Range(int(unit)); i < end; i++ {
			_, _ = fmt.Fprintf(sum, "%q %d", j.plan.Name(i), j.repeats[int32(i)])
			if j.plan.PieceBytes == 0 { // the name of a piece identifies its content
				files := statFiles(j.plan.Paths(i), j.plan.Files)
				_, _ = fmt.Fprint(sum, files.stamp.Visible, files.changed)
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
	j      *Journal
	finder namedFinder
	states map[string]derivedState
	runs   []period // the earlier ones

	removed examples
}

// Checkpoints begins the revision of checkpoints: call Revise for each task and then Save, before any task starts.
func (j *Journal) Checkpoints() (*Checkpoints, error) {
	c := &Checkpoints{j: j, states: map[string]derivedState{}, finder: newNamedFinder(j.paths)}
	data, err := os.ReadFile(filepath.Join(j.dir, derivedFile))
	if j.startsOver || errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	for line := range bytes.Lines(data) {
		if s := (derivedState{}); json.Unmarshal(line, &s) == nil { // the last line may be incomplete
			c.states[s.Key] = s
		}
	}
	var h history
	defer h.close()
	if err = errors.Join(err, h.load(filepath.Join(j.dir, journalFile))); err == nil {
		c.runs = h.Runs[:len(h.Runs)-1]
	}
	return c, err
}

func (c *Checkpoints) globs(units []int32) (globs []string) {
	for _, unit := range units {
		for i, end := c.j.plan.Range(int(unit)); i < end; i++ {
			globs = append(globs, c.j.namedGlobs(i)...)
		}
	}
	return globs
}

func (s *namedSet) version() uint64 { return mix(s.stamp.Visible, uint64(s.changed)) }

// Revise removes the checkpoint directory of a task if it is stale, and reports whether the task has a checkpoint then.
func (c *Checkpoints) Revise(units []int32, key, dir string) (bool, error) {
	entries, _ := os.ReadDir(dir) // most have none
	old, now, kept := c.states[key].Paths, derivedState{Key: key}, len(entries) > 0
	for i, glob := range c.globs(units) {
		s := c.finder.find(glob)
		path := derivedPath{Stamp: s.version()}
		switch {
		case !kept || i >= len(old) || s.entries > maxListed:
		case old[i].Stamp == path.Stamp:
		case !old[i].Input && slices.ContainsFunc(c.runs, func(p period) bool { return p.has(s.changed) }):
		default:
			c.removed.add(unescape(glob))
			if err := statedir.RemoveAll(dir); err != nil {
				return false, err
			}
			kept = false
		}
		now.Paths = append(now.Paths, path)
	}
	if len(now.Paths) > 0 {
		c.states[key] = now
	}
	return kept, nil
}

// Save records the state of the files, and reports what Revise has found.
func (c *Checkpoints) Save() error {
	notes := c.removed.appendTo(nil, "discarded the checkpoint of %s whose other files have changed", "task")
	for _, note := range notes {
		c.j.opts.Notify(note)
	}
	var lines []byte
	for _, s := range c.states {
		lines = s.appendTo(lines)
	}
	path := filepath.Join(c.j.dir, derivedFile)
	if err := os.WriteFile(path+".new", lines, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

func (s derivedState) appendTo(lines []byte) []byte {
	line, _ := json.Marshal(s) // it has only strings, numbers and booleans
	return append(append(lines, line...), '\n')
}

// Failed notes the files that a task has left as they were. A change to them is then not its own, even during this run.
func (c *Checkpoints) Failed(units []int32) error {
	state, ok := c.states[c.j.TaskKey(units)]
	if !ok {
		return nil
	}
	for i, glob := range c.globs(units) {
		s := c.finder.find(glob)
		state.Paths[i].Input = !s.stale && s.version() == state.Paths[i].Stamp
	}
	f, err := os.OpenFile(filepath.Join(c.j.dir, derivedFile), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(state.appendTo(nil))
	return errors.Join(err, f.Close())
}
