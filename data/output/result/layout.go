package result

import (
	"path"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// destPath returns the path in the result directory for a path of an output, before it is adapted to the file system.
func (w *writer) destPath(f *sheaf.File, p string) string {
	if w.src.Flat != nil && w.src.Flat(f.Output) {
		p = flatten(p)
	}
	return path.Join(w.outputDir(f.Output), p)
}

// outputDir returns the path of an output in the result directory.
func (w *writer) outputDir(output string) string {
	if w.src.BareOutputs != nil {
		return output
	}
	return outputsDir + "/" + output
}

// flatten moves the partition's number from the beginning of a path to that of the file's name: 7/a/b.txt becomes a/7-b.txt.
// No two paths become the same, and no file gets the name of a directory, because directories with such a name get
// another dash in front.
func flatten(p string) string {
	names := strings.Split(p, "/")
	if len(names) < 2 {
		return p
	}
	number, dirs, file := names[0], names[1:len(names)-1], names[len(names)-1]
	for i, dir := range dirs {
		if hasNumberPrefix(dir) {
			dirs[i] = "-" + dir
		}
	}
	return path.Join(path.Join(dirs...), number+"-"+file)
}

// hasNumberPrefix reports whether a name starts with optional dashes, a number and a dash.
func hasNumberPrefix(name string) bool {
	name = strings.TrimLeft(name, "-")
	rest := strings.TrimLeft(name, "0123456789")
	return len(rest) < len(name) && strings.HasPrefix(rest, "-")
}
