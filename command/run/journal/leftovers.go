package journal

import (
	"os"
	"path/filepath"

	"github.com/zeebo/xxh3"
)

func (j *Journal) outputPath(name string) string { return filepath.Join(j.opts.Code.OutDir, name) }

func (j *Journal) isOutputGone(name string) bool {
	_, err := os.Lstat(j.outputPath(name))
	return err != nil
}

func (j *Journal) stampOutputs(names []string, known stamp) stamp {
	paths := make([]string, len(names))
	for i, name := range names {
		paths[i] = j.outputPath(name)
	}
	files := statFiles(paths, false)
	return files.read(known, false)
}

func (j *Journal) addOutputs(paths []string) {
	if j.outputs != nil {
		for _, path := range paths {
			j.outputs[xxh3.HashString(path)] = true
		}
	}
}

// isLeftover reports whether an output of a void success still exists, and no success that counts has written it.
func (j *Journal) isLeftover(path string) bool {
	return !j.outputs[xxh3.HashString(path)] && !j.isOutputGone(path)
}

// WarnLeftovers warns about the outputs of earlier runs that a run from nothing would not have written. Call it when all partitions have
// ended.
func (j *Journal) WarnLeftovers() {
	if j.outputs == nil || j.file == nil {
		return
	}
	var h history
	_ = h.load(filepath.Join(j.dir, journalFile)) // the next run reports what is corrupt
	defer h.close()
	var leftovers examples
	h.visit(nil, func(s *success) {
		for _, path := range s.Outputs {
			if s.Void && j.isLeftover(path) {
				leftovers.add(j.outputPath(path))
				j.addOutputs([]string{path})
			}
		}
	})
	for _, warning := range leftovers.appendTo(nil, "kept %s that earlier runs wrote for items that are now deleted or different",
		"output") {
		j.opts.Warn(warning)
	}
}
