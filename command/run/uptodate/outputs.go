package uptodate

import (
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/runpath"
	"github.com/sheaf-run/agent/command/run/stamp"
	"github.com/sheaf-run/agent/internal/deps"
)

// outputFiles has the files that came through {out}, by their names below -o.
type outputFiles struct{ *runpath.Paths }

func (p outputFiles) isOutputGone(name string) bool {
	_, err := os.Lstat(p.OutputPath(name))
	return err != nil
}

func (p outputFiles) stampOutputs(names []string, known stamp.Stamp) stamp.Stamp {
	files := p.statOutputs(names)
	return files.Read(known, false)
}

func (p outputFiles) statOutputs(names []string) stamp.Set {
	paths := make([]string, len(names))
	for i, name := range names {
		paths[i] = p.OutputPath(name)
	}
	files := stamp.Stat(paths, false)
	if len(files.Files) < len(paths) { // some may be links that lead to no file
		for _, path := range paths {
			files.AddTarget(path)
		}
	}
	return files
}

// outputVersion returns a hash of the size and the modification time of an output, or 0 if it is gone.
func (p outputFiles) outputVersion(name string) uint64 {
	info, err := os.Lstat(p.OutputPath(name))
	if err != nil {
		return 0
	}
	return deps.Mix(uint64(info.Size()), uint64(info.ModTime().UnixNano()))
}

// outputVersions returns the versions that the outputs of a success had after its task, or zeros if they are not known.
func (p outputFiles) outputVersions(s *journal.Success) []uint64 {
	if len(s.Versions) == len(s.Outputs) {
		return s.Versions
	}
	versions := make([]uint64, len(s.Outputs))
	if files := p.statOutputs(s.Outputs); files.Stamp.Visible == s.Written.Visible {
		for i, name := range s.Outputs {
			versions[i] = p.outputVersion(name)
		}
	}
	return versions
}

// removeOutput removes an output, and the directories below -o that are empty then.
func (p outputFiles) removeOutput(name string) bool {
	if os.Remove(p.OutputPath(name)) != nil {
		return false
	}
	for dir := filepath.Dir(name); dir != "."; dir = filepath.Dir(dir) {
		if os.Remove(p.OutputPath(dir)) != nil {
			break
		}
	}
	return true
}
