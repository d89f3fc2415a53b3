package untraced

import (
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/sheaf/toolpath"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// Change is the latest change of some files below the working directory.
type Change struct {
	Path string
	time int64
}

// IsAfter reports whether there is a change after a time.
func (c Change) IsAfter(t int64) bool { return c.Path != "" && c.time > t }

// changes has what the user has changed last, if that was after the first known run began.
type changes struct{ script, other Change }

// LastScriptChange returns the change of a script, which repeats the results that are older.
func (c *Fallback) LastScriptChange() Change { return c.changes().script }

// LastOtherChange returns the change of a file that nothing compares.
func (c *Fallback) LastOtherChange() Change { return c.changes().other }

func (c *Fallback) findChanges() changes {
	first := c.history.Runs[0].Start
	last := changes{Change{time: first}, Change{time: first}}
	var outputs []string // scripts that tasks seem to have written
	var lastOutput Change
	for path, info := range WalkProject(c.paths, c.modules) {
		view := deps.View{Peek: !c.history.IsPortable || !runpath.IsScript(path)} // a clone may be older than the results
		if c.history.Ended && scriptscan.HasCodeExt(path) {
			view.KnownUntil = c.history.LastRun().End
		}
		changed := deps.ChangeTime(stamp.Contents().Observe(path, info, view))
		mayBeOther := changed > last.other.time && !journal.AnyHas(c.history.Runs, changed) && !c.history.IsPortable // all is new in a copy
		if changed <= last.script.time && !mayBeOther {
			continue
		}
		switch isScript := runpath.IsScript(path); {
		case !isScript && !mayBeOther, isScript && changed <= last.script.time:
		case c.writers.Has(c.paths.Resolve(path)):
		case !isScript:
			if c.history.Parts[path] == nil && runpath.IsInput(path) && !c.Origins.Has(path) && !c.BelongsToItems(path) {
				last.other = Change{path, changed}
			}
		case c.Origins.IsUntracedOutput(c.paths.Resolve(path)):
			outputs = append(outputs, c.paths.Resolve(path))
			if changed > lastOutput.time {
				lastOutput = Change{c.paths.Resolve(path), changed}
			}
		default:
			last.script = Change{path, changed}
		}
	}
	if lastOutput.time >= last.script.time && !c.Origins.IsUsual(outputs) { // few items have one, so the user has written them
		last.script = lastOutput
	}
	return last
}

// ObserveScripts adds the scripts on which results without a trace depend to the contents.
func ObserveScripts(p *runpath.Paths, modules []string) {
	for path, info := range WalkProject(p, modules) {
		mayBeScript := stamp.Contents().IsPortable || scriptscan.HasCodeExt(path) || info.Mode()&0o111 != 0 // it saves opening the others
		if mayBeScript && runpath.IsScript(path) {
			stamp.Contents().Observe(path, info, deps.View{})
		}
	}
}

// WalkProject returns the regular files below the working directory and some others, outside hidden directories, environments, the
// items and -o.
func WalkProject(p *runpath.Paths, others []string) iter.Seq2[string, fs.FileInfo] {
	return func(yield func(string, fs.FileInfo) bool) {
		for dirs := append([]string{"."}, others...); len(dirs) > 0; dirs = dirs[1:] {
			entries, _ := os.ReadDir(dirs[0]) // tasks cannot read it either
			isMarker := func(e fs.DirEntry) bool { return toolpath.EnvironmentMarker.Has(e.Name()) }
			if dirs[0] != "." && slices.ContainsFunc(entries, isMarker) {
				continue
			}
			for _, e := range entries {
				path := p.Clean(filepath.Join(dirs[0], e.Name()))
				if p.IsExcluded(path) {
					continue
				}
				switch info, err := netfs.Stat(path); {
				case err != nil:
				case e.IsDir():
					dirs = append(dirs, path)
				case info.IsDir():
					if dirs[0] == "." && p.IsListable(runpath.RealPath(p.Absolute(path))) { // deeper links may be cycles
						dirs = append(dirs, path)
					}
				case info.Mode().IsRegular():
					if !yield(path, info) {
						return
					}
				}
			}
		}
	}
}
