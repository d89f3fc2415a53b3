package journal

import (
	"bytes"
	"cmp"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/internal/scriptscan"
)

// environmentMarkers are in the directories of virtualenvs and conda environments.
var environmentMarkers = []string{"pyvenv.cfg", "conda-meta"}

// scriptChange is the latest change of a script.
type scriptChange struct {
	path string
	time int64
}

// lastScriptChange returns the script below the working directory that has changed last, if that was after the first known run began.
func (j *Journal) lastScriptChange() scriptChange {
	if j.script != nil {
		return *j.script
	}
	j.script = &scriptChange{time: j.earlier.Runs[0].Start}
	var outputs []scriptChange // unless few items have one
	for path, info := range j.paths.walkProject(j.opts.Command.Modules) {
		_, changed := deps.InodeState(info)
		if changed <= j.script.time || !isScript(path) {
			continue
		}
		switch name := j.paths.Resolve(path); {
		case j.writers.Has(name):
		case j.origins.isUntracedOutput(name):
			outputs = append(outputs, scriptChange{name, changed})
		default:
			*j.script = scriptChange{path, changed}
		}
	}
	if len(outputs) > 0 && !j.areUsualOutputs(outputs) {
		*j.script = slices.MaxFunc(append(outputs, *j.script), func(a, b scriptChange) int { return cmp.Compare(a.time, b.time) })
	}
	return *j.script
}

func (j *Journal) areUsualOutputs(scripts []scriptChange) bool {
	paths, all := make([]string, len(scripts)), make([]int, len(scripts))
	for i, script := range scripts {
		paths[i], all[i] = script.path, i
	}
	return j.origins.isUsual(paths, all)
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
				if e.Name()[0] == '.' || slices.Contains(packageDirs, e.Name()) || p.isItem(path) || p.isOut(path) || p.isIgnored(path) {
					continue
				}
				switch info, err := os.Stat(path); {
				case err != nil:
				case e.IsDir(), info.IsDir() && dirs[0] == "." && p.isListable(realPath(p.absolute(path))): // deeper links may be cycles
					dirs = append(dirs, path)
				case info.Mode().IsRegular() && !yield(path, info):
					return
				}
			}
		}
	}
}
