package result

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// createLink creates a link to a path in its own output. If the merge gave that name to another file, the link dangles.
func (w *writer) createLink(f *sheaf.File, name string) error {
	errOutside := sheaf.Invalid.Errorf("link %q of output %q leads to %q, outside of the output",
		output.Clip(f.Path), f.Output, output.Clip(f.Link))
	inside := path.Join("/-", path.Dir(f.Path), f.Link)
	if path.IsAbs(f.Link) || inside != "/-" && !strings.HasPrefix(inside, "/-/") {
		return errOutside
	}
	if err := w.makeDir(path.Dir(name)); err != nil {
		return err
	}
	if err := w.root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	linkTarget, to := f.Link, w.names.find(w.destPath(f, strings.TrimPrefix(strings.TrimPrefix(inside, "/-"), "/")))
	if w.src.Flat != nil || w.names.nameRules != (nameRules{}) { // its target may have another name here
		var err error
		if linkTarget, err = filepath.Rel(filepath.FromSlash("/"+path.Dir(name)), filepath.FromSlash("/"+to)); err != nil {
			return err
		}
	}
	if err := w.root.Symlink(linkTarget, name); cannotLink(err) {
		return w.replaceLink(to, name)
	} else if err != nil {
		return fmt.Errorf("create link %q of output %q: %w", output.Clip(f.Path), f.Output, err)
	}
	depth := strings.Count(w.outputDir(f.Output), "/") + 1
	names := strings.SplitN(name, "/", depth+1) // the output's directory, which may have another name here, and the path in it
	outputRoot, err := w.root.OpenRoot(path.Join(names[:depth]...))
	if err != nil {
		return err
	}
	defer func() { _ = outputRoot.Close() }()
	// Other links may lead the path out of the output.
	if _, err := outputRoot.Stat(names[depth]); err != nil && !errors.Is(err, fs.ErrNotExist) {
		_ = w.root.Remove(name)
		return errOutside
	}
	return nil
}

// cannotLink reports whether the file system has no symbolic links, or the user may not create them, as on Windows.
func cannotLink(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, errNoPrivilege) ||
		errors.Is(err, errNoLinks)
}

// replaceLink substitutes a hard link or a copy of the target for a symbolic link. It counts links whose target is not a file.
func (w *writer) replaceLink(to, name string) error {
	if w.keeper != nil && w.keeper.kept.has(to) { // it is not staged
		return linkOrCopy(w.dest.root, to, stagingDir+"/"+name)
	}
	st, err := w.root.Stat(to)
	if err != nil || !st.Mode().IsRegular() {
		w.sum.Unlinked++
		return nil
	}
	return linkOrCopy(w.root, to, name)
}

// linkOrCopy gives a file a second name, which must be free, or copies it if the file system has no hard links.
func linkOrCopy(root *os.Root, file, name string) error {
	if root.Link(file, name) == nil {
		return nil
	}
	from, err := root.Open(file)
	if err != nil {
		return err
	}
	defer from.Close()
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	return errors.Join(err, f.Close())
}
