package journal

import (
	"os"
	"slices"

	"github.com/sheaf-run/agent/internal/shellscript"
)

const (
	// appendedPrefix precedes the path of a file that tasks append to, which may be code too.
	appendedPrefix = "\x00>>"
	// truncatedFormat is the warning about such files. Repeating everything would be wrong for a log, and for tasks that modify items.
	truncatedFormat = "finished items appended to %s now deleted or shorter; to get their part back, run without -resume or -only-failed"
)

// noteAppended notes a word of a script if it is the target of >>.
func (s *codeSearch) noteAppended(field shellscript.Field) {
	if path := s.clean(field.Text); field.Appended && !isWithin(path, "/dev", "/proc") && !slices.Contains(s.appended, path) {
		s.appended = append(s.appended, path)
	}
}

// fileSize returns the size of a regular file, or 0.
func fileSize(path string) uint64 {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		return uint64(info.Size())
	}
	return 0
}

// scanAppended notes the sizes of the files that tasks append to, and doubts those that have shrunk since the earlier run.
func (j *Journal) scanAppended() {
	for _, path := range j.named.search.appended {
		f := &codeFile{Path: appendedPrefix + path, Role: roleAppended, Generated: true, Stamp: stamp{Content: fileSize(path)}}
		j.code, j.appended = append(j.code, f), append(j.appended, f)
		if old := j.earlier.code[f.Path]; old != nil && f.Stamp.Content < old.Stamp.Content {
			j.doubtEarlier(truncatedTarget, path)
		}
	}
}

// watchAppended records the sizes of those files at the end of the run, and when they first have content, in case it is killed.
func (j *Journal) watchAppended(ended bool) {
	for _, f := range j.appended {
		if !ended && f.Stamp.Content > 0 {
			continue
		}
		if size := fileSize(f.Path[len(appendedPrefix):]); size != f.Stamp.Content {
			f.Stamp.Content = size
			j.append(f)
		}
	}
}
