package pieces

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/records"
)

// StaleOutput finds an output of an earlier run that had more pieces: a file below outDir that is named after the piece that would
// follow a file's last one. It returns "" if there is none.
func (s *Set) StaleOutput(outDir string) string {
	var dir string
	var entries []os.DirEntry // of dir
	item := 0
	for _, f := range s.files {
		if len(f.pieces) == 0 {
			continue
		}
		next := filepath.Join(outDir, filepath.Dir(s.list.Out(item)))
		if next != dir {
			dir = next
			entries, _ = os.ReadDir(dir) // a missing directory has none
		}
		item += len(f.pieces)
		stem, _ := records.PieceName(filepath.Base(f.name))
		prefix := fmt.Sprintf("%s.%06d", stem, len(f.pieces))
		i, _ := slices.BinarySearchFunc(entries, prefix, func(e os.DirEntry, name string) int { return strings.Compare(e.Name(), name) })
		if i < len(entries) && strings.HasPrefix(entries[i].Name(), prefix) {
			return filepath.Join(dir, entries[i].Name())
		}
	}
	return ""
}
