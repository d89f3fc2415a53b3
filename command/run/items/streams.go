package items

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// dropStreams removes the files that stdout and stderr are redirected to. A task would otherwise read the output of other tasks, or its
// own output without end. It also removes the file of -done.
func (l *List) dropStreams() error {
	var streams []fs.FileInfo
	for _, w := range l.options.Streams {
		f, ok := w.(*os.File)
		if !ok {
			continue
		}
		info, err := f.Stat()
		if err == nil && info.Mode().IsRegular() {
			streams = append(streams, info)
		}
	}
	if len(streams) == 0 && l.options.DoneFile == "" {
		return nil
	}
	n, dropped := 0, ""
	for m, path := range l.values {
		if l.isDoneFile(path) {
			continue
		}
		var info fs.FileInfo
		if len(streams) > 0 {
			info, _ = os.Stat(path) // SameFile accepts nil
		}
		if slices.ContainsFunc(streams, func(s fs.FileInfo) bool { return os.SameFile(s, info) }) {
			dropped = path
			l.Notes = append(l.Notes, fmt.Sprintf("skipped %q: the output of this run goes to it", path))
			continue
		}
		l.values[n], l.skips[n] = path, l.skips[m]
		n++
	}
	l.values, l.skips = l.values[:n], l.skips[:n]
	if n == 0 && dropped != "" && l.options.Amend == nil {
		return sheaf.Invalid.Errorf("%q is the only item, but the output of this run goes to it", dropped).
			WithHint("redirect the output to another file")
	}
	return nil
}

func (l *List) isDoneFile(path string) bool {
	if l.options.DoneFile == "" || filepath.Base(path) != filepath.Base(l.options.DoneFile) {
		return false
	}
	a, _ := os.Stat(path) // SameFile accepts nil
	b, _ := os.Stat(l.options.DoneFile)
	return os.SameFile(a, b)
}
