package result

import (
	"cmp"
	"os"
	"path"
)

// directory is an open directory of a result. Its files are reached with one call each, while the result's root would
// open every directory of a path again for each name.
type directory struct {
	*os.Root
	top  *os.Root
	name string   // path in the directory
	file *os.File // for calls that take two directories
}

func openDirectory(top *os.Root, name string) (*directory, error) {
	root, err := top.OpenRoot(name)
	if err != nil {
		return nil, err
	}
	file, err := root.OpenFile(".", os.O_RDONLY|noPoll, 0)
	if err != nil {
		return nil, cmp.Or(err, root.Close())
	}
	return &directory{root, top, name, file}, nil
}

// close closes d unless it is nil.
func (d *directory) close() {
	if d != nil {
		_, _ = d.file.Close(), d.Close() // nothing was written to them
	}
}

// openParent returns the directory of a file, and creates it if needed. It closes last, which may be nil, unless it is
// that directory: the next file is usually in the same one.
func (w *writer) openParent(file string, last *directory) (*directory, error) {
	name := path.Dir(file)
	if last != nil && last.name == name {
		return last, nil
	}
	last.close()
	if err := w.makeDir(name); err != nil {
		return nil, err
	}
	return openDirectory(w.root, name)
}
