package journal

import (
	"os"
	"path/filepath"
)

func (p *paths) isOutputGone(name string) bool {
	_, err := os.Lstat(p.outputPath(name))
	return err != nil
}

func (p *paths) stampOutputs(names []string, known stamp) stamp {
	files := p.statOutputs(names)
	return files.read(known, false)
}

func (p *paths) statOutputs(names []string) fileSet {
	paths := make([]string, len(names))
	for i, name := range names {
		paths[i] = p.outputPath(name)
	}
	files := statFiles(paths, false)
	if len(files.files) < len(paths) { // some may be links that lead to no file
		for _, path := range paths {
			files.addTarget(path)
		}
	}
	return files
}

// outputVersion returns a hash of the size and the modification time of an output, or 0 if it is gone.
func (p *paths) outputVersion(name string) uint64 {
	info, err := os.Lstat(p.outputPath(name))
	if err != nil {
		return 0
	}
	return mix(uint64(info.Size()), uint64(info.ModTime().UnixNano()))
}

// outputVersions returns the versions that the outputs of a success had after its task, or zeros if they are not known.
func (p *paths) outputVersions(s *success) []uint64 {
	if len(s.Versions) == len(s.Outputs) {
		return s.Versions
	}
	versions := make([]uint64, len(s.Outputs))
	if files := p.statOutputs(s.Outputs); files.stamp.Visible == s.Written.Visible {
		for i, name := range s.Outputs {
			versions[i] = p.outputVersion(name)
		}
	}
	return versions
}

// removeOutput removes an output, and the directories below -o that are empty then.
func (p *paths) removeOutput(name string) bool {
	if os.Remove(p.outputPath(name)) != nil {
		return false
	}
	for dir := filepath.Dir(name); dir != "."; dir = filepath.Dir(dir) {
		if os.Remove(p.outputPath(dir)) != nil {
			break
		}
	}
	return true
}
