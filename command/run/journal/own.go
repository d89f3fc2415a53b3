package journal

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// resultsFile is the table that a run writes to -o.
const resultsFile = "results.csv"

// ownFiles has what the tasks of earlier runs are known to have written, as hashes. Their place does not tell: -o may have inputs too.
type ownFiles struct {
	outputs map[uint64]bool // by their names below -o
	items   map[uint64]bool // that their tasks have changed
}

// findCode returns the search for the code of this run, and forgets the inputs of earlier runs that have turned out to be outputs.
func (j *Journal) findCode() *codeSearch {
	if j.search != nil {
		return j.search
	}
	h := &j.earlier
	s := newCodeSearch(j.opts.Code)
	j.search = s
	s.own = &ownFiles{make(map[uint64]bool, h.successes), map[uint64]bool{}}
	h.visit(nil, func(done *success) {
		for _, name := range done.Outputs {
			s.own.outputs[xxh3.HashString(name)] = true
		}
		for _, m := range done.Members {
			if m.Modified {
				s.own.items[xxh3.HashString(s.clean(m.Name))] = true
			}
		}
	})
	s.search(j.plan, true)
	maps.DeleteFunc(h.code, func(path string, f *codeFile) bool {
		_, found := s.roles[path]
		return !found && (f.Role == roleListed && s.own.items[xxh3.HashString(path)] ||
			(f.Role == roleListed || f.Role == roleData || f.Role == roleSource) && s.isOwn(path))
	})
	h.otherPaths = slices.DeleteFunc(h.otherPaths, s.isOwn)
	return s
}

// isOutDir reports whether a path is -o, unless that is the working directory.
func (s *codeSearch) isOutDir(path string) bool {
	return s.out != "" && s.out != "." && (path == s.out || s.alias(path) == s.out)
}

// isOwn reports whether a path is -o, or a file below it that this command has written. Without a journal, all of them may be.
func (s *codeSearch) isOwn(path string) bool {
	switch {
	case s.own == nil:
		return s.isOut(path)
	case s.out == "" || path == s.out:
		return path == s.out
	case s.out != "." && !isWithin(path, s.out):
		return false
	case s.out != ".":
		path = path[len(s.out)+1:]
	}
	return path == resultsFile || strings.HasPrefix(path, ".sheaf-") || s.own.outputs[xxh3.HashString(path)]
}

// listBelowOut adds the nearest files in -o that this command has not written to the other files. They have a limit of their own.
func (s *codeSearch) listBelowOut() {
	dirs, limit := []string{s.out}, len(s.others)+maxListed
	for i := 0; s.isOutDir(s.out) && !isCommon(s.out) && i < len(dirs); i++ {
		f, err := os.Open(dirs[i])
		if err != nil {
			continue // tasks cannot read it either
		}
		for err == nil && len(s.others) < limit {
			var entries []fs.DirEntry
			entries, err = f.ReadDir(namesPerEntry)
			for _, e := range entries {
				path := filepath.Join(dirs[i], e.Name())
				switch {
				case s.isOwn(path) || isToolState(e.Name()) || slices.Contains(packageDirs, e.Name()) || s.isItem(path):
				case !e.IsDir() && !s.visited[dirs[i]] && len(s.others) < limit:
					s.others = append(s.others, path)
				case e.IsDir() && len(dirs) < maxListed && !s.visited[path] && !s.visited[s.alias(path)]:
					dirs = append(dirs, path)
				}
			}
		}
		_ = f.Close() // only read
	}
}

// hasChanged reports whether files have changed during this run. It does not count that one has become an output by a hard link.
func (j *Journal) hasChanged(files *fileSet, outputs []string) bool {
	if files.changed <= j.started {
		return false
	}
	linked := map[uint64]bool{}
	for _, name := range outputs {
		if info, err := os.Lstat(j.outputPath(name)); err == nil && info.ModTime().UnixNano() <= j.started {
			number, changed := inodeState(info)
			linked[mix(number, uint64(changed))] = !j.named.search.isItem(j.named.search.clean(j.outputPath(name)))
		}
	}
	return slices.ContainsFunc(files.files, func(f setFile) bool { return f.changed > j.started && !linked[f.inode] })
}
