package journal

import (
	"bytes"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/scriptscan"
)

// environmentMarkers are in the directories of virtualenvs and conda environments.
var environmentMarkers = []string{"pyvenv.cfg", "conda-meta"}

// scriptChange is the latest change of a script.
type scriptChange struct {
	path string
	time int64
}

func (c scriptChange) isAfter(t int64) bool { return c.path != "" && c.time > t }

// lastScriptChange returns the script below the working directory that has changed last, if that was after the first known run began.
func (e *Earlier) lastScriptChange() scriptChange {
	if e.script == nil {
		e.script = new(e.findScriptChange())
	}
	return *e.script
}

func (e *Earlier) findScriptChange() scriptChange {
	last := scriptChange{time: e.history.Runs[0].Start}
	var outputs []string // scripts that tasks seem to have written
	var lastOutput scriptChange
	for path, info := range e.paths.walkProject(e.opts.Command.Modules) {
		changed := changeTime(info)
		if changed <= last.time || !isScript(path) {
			continue
		}
		switch name := e.paths.Resolve(path); {
		case e.writers.Has(name):
		case e.origins.isUntracedOutput(name):
			outputs = append(outputs, name)
			if changed > lastOutput.time {
				lastOutput = scriptChange{name, changed}
			}
		default:
			last = scriptChange{path, changed}
		}
	}
	if lastOutput.time >= last.time && !e.origins.isUsual(outputs) { // few items have one, so the user has written them
		return lastOutput
	}
	return last
}
func isScript(path string) bool {
	return scriptscan.HasCodeExt(path) || bytes.HasPrefix(readHead(path), []byte("#!"))
}

// walkProject returns the regular files below the working directory and some others, outside hidden directories, environments, the
// items and -o.
func (p *paths) walkProject(others []string) iter.Seq2[string, fs.FileInfo] {
	return func(yield func(string, fs.FileInfo) bool) {
		for dirs := append([]string{"."}, others...); len(dirs) > 0; dirs = dirs[1:] {
			entries, _ := os.ReadDir(dirs[0]) // tasks cannot read it either
			isMarker := func(e fs.DirEntry) bool { return slices.Contains(environmentMarkers, e.Name()) }
			if dirs[0] != "." && slices.ContainsFunc(entries, isMarker) {
				continue
			}
			for _, e := range entries {
				path := p.clean(filepath.Join(dirs[0], e.Name()))
				if p.isExcluded(path) {
					continue
				}
				switch info, err := os.Stat(path); {
				case err != nil:
				case e.IsDir():
					dirs = append(dirs, path)
				case info.IsDir():
					if dirs[0] == "." && p.isListable(realPath(p.absolute(path))) { // deeper links may be cycles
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
