package untraced

import (
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/run/runpath"
	"github.com/sheaf-run/agent/command/run/stamp"
)

// environmentMarkers are in the directories of virtualenvs and conda environments.
var environmentMarkers = []string{"pyvenv.cfg", "conda-meta"}

// scriptChange is the latest change of a script.
type scriptChange struct {
	Path string
	time int64
}

// IsAfter reports whether there is a change after a time.
func (c scriptChange) IsAfter(t int64) bool { return c.Path != "" && c.time > t }

// LastScriptChange returns the script below the working directory that has changed last, if that was after the first known run began.
func (c *Fallback) LastScriptChange() scriptChange {
	if c.script == nil {
		c.script = new(c.findScriptChange())
	}
	return *c.script
}

func (c *Fallback) findScriptChange() scriptChange {
	last := scriptChange{time: c.history.Runs[0].Start}
	var outputs []string // scripts that tasks seem to have written
	var lastOutput scriptChange
	for path, info := range WalkProject(c.paths, c.modules) {
		changed := stamp.ChangeTime(info)
		if changed <= last.time || !runpath.IsScript(path) {
			continue
		}
		switch name := c.paths.Resolve(path); {
		case c.writers.Has(name):
		case c.Origins.IsUntracedOutput(name):
			outputs = append(outputs, name)
			if changed > lastOutput.time {
				lastOutput = scriptChange{name, changed}
			}
		default:
			last = scriptChange{path, changed}
		}
	}
	if lastOutput.time >= last.time && !c.Origins.IsUsual(outputs) { // few items have one, so the user has written them
		return lastOutput
	}
	return last
}

// WalkProject returns the regular files below the working directory and some others, outside hidden directories, environments, the
// items and -o.
func WalkProject(p *runpath.Paths, others []string) iter.Seq2[string, fs.FileInfo] {
	return func(yield func(string, fs.FileInfo) bool) {
		for dirs := append([]string{"."}, others...); len(dirs) > 0; dirs = dirs[1:] {
			entries, _ := os.ReadDir(dirs[0]) // tasks cannot read it either
			isMarker := func(e fs.DirEntry) bool { return slices.Contains(environmentMarkers, e.Name()) }
			if dirs[0] != "." && slices.ContainsFunc(entries, isMarker) {
				continue
			}
			for _, e := range entries {
				path := p.Clean(filepath.Join(dirs[0], e.Name()))
				if p.IsExcluded(path) {
					continue
				}
				switch info, err := os.Stat(path); {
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
