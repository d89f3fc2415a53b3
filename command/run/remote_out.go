package run

import (
	"path"
	"path/filepath"
	"strings"
)

// placeRemoteOut puts the directory of a remote task's {out} beside -o, so that a path which leads above it means what it does here. That
// needs an -o within the working directory, and no link on the way to it.
func (t *uploads) placeRemoteOut() {
	t.remoteOut = remoteOutDir
	if !t.command.UsesOut() {
		return
	}
	defer func() {
		if t.localOut == "" && t.command.ClimbsFromOut() {
			t.UI.Warnf("files that tasks write above -o %q come back to the working directory, not to the parent of -o\n"+
				"use an -o below the working directory, with no link on the way to it", t.outputFlags.dir)
		}
	}()
	out := path.Clean(t.tree.Relative(t.outputFlags.dir))
	if out == "." || !filepath.IsLocal(out) {
		return
	}
	if parent, err := filepath.EvalSymlinks(path.Dir(out)); err == nil && filepath.ToSlash(parent) == path.Dir(out) {
		t.remoteOut, t.localOut = path.Join(path.Dir(out), remoteOutDir), out
	}
}

// cutOut returns the name of a path below the remote directory of {out}.
func (t *uploads) cutOut(p string) (string, bool) { return strings.CutPrefix(p, t.remoteOut+"/") }

// returnedPath returns the path here of a name that a task has returned. One such as $outdir.log is beside -o.
func (t *uploads) returnedPath(name string) (string, error) {
	p, err := t.tree.Path(name)
	if suffix, ok := strings.CutPrefix(p, t.remoteOut); ok && t.localOut != "" && suffix != "" && suffix[0] != '/' {
		p = t.localOut + suffix
	}
	return p, err
}
