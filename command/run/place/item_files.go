package place

import (
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/runpath"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/internal/shellscript"
	"github.com/sheaf-run/agent/internal/workdir"
)

// itemFiles finds the files that the task of a partition may consume.
type itemFiles struct {
	work     *workload.Work
	named    func(member int) []string
	walked   map[string]bool // the directories that are no items
	count    int
	progress func(count int)
}

func newItemFiles(ui *output.UI, w *workload.Work) *itemFiles {
	return &itemFiles{work: w, named: w.Command.NamedFiles(), walked: map[string]bool{}, progress: ui.Counter("noted %s files of the items")}
}

// find returns the values of a partition that are paths. others, which must be iterated afterwards, has the files in the directories among
// them, and those that the command derives from them.
func (f *itemFiles) find(partition int) (values, others outdir.Files) {
	var dirs []string
	values = func(yield func(string, fs.FileInfo) bool) {
		for member := range f.work.Plan.Members(partition) {
			for _, value := range f.work.List.Values(member) {
				path := strings.TrimRight(value, "/")
				info, err := os.Lstat(path)
				if err != nil {
					continue
				}
				if !info.Mode().IsRegular() {
					dirs = append(dirs, path)
				}
				if !yield(path, info) {
					return
				}
			}
		}
	}
	others = func(yield func(string, fs.FileInfo) bool) {
		for _, dir := range dirs {
			if !f.walk(dir, f.work.List.Kind == items.Files, yield) {
				return
			}
		}
		f.findNamed(partition, yield)
	}
	return values, others
}

func (f *itemFiles) findNamed(partition int, yield func(string, fs.FileInfo) bool) {
	for member := range f.work.Plan.Members(partition) {
		for _, glob := range f.named(member) {
			path := shellscript.Unescape(glob)
			info, err := os.Lstat(path)
			if err == nil && info.Mode().IsRegular() && !yield(path, info) {
				return
			}
			if isRowDir := err == nil && info.IsDir() && f.work.List.Kind != items.Files; isRowDir && !f.walk(path, false, yield) {
				return
			}
		}
	}
}

// walk yields the regular files below a directory, and reports whether yield wants more. One that is no item may be a huge data set that
// all rows name, so it counts only for the first, and only in part.
func (f *itemFiles) walk(dir string, isItem bool, yield func(string, fs.FileInfo) bool) (more bool) {
	budget := math.MaxInt
	if !isItem {
		if dir = filepath.Clean(dir); f.walked[dir] || dir == "." || runpath.IsCommon(dir) {
			return true
		}
		f.walked[dir], budget = true, runpath.MaxListed
	}
	more = true
	_ = filepath.WalkDir(runpath.RealPath(dir), func(path string, e fs.DirEntry, err error) error { // returns no error
		switch budget--; {
		case budget < 0 || !more:
			return fs.SkipAll
		case err != nil: // tasks cannot read it either
		case e.IsDir() && strings.HasPrefix(e.Name(), workdir.ReservedPrefix):
			return fs.SkipDir
		case e.Type().IsRegular():
			if info, err := e.Info(); err == nil {
				more = yield(path, info)
				f.count++
				f.progress(f.count)
			}
		}
		return nil
	})
	return more
}
