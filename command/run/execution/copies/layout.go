package copies

import (
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// layout translates between the paths of this machine and those of a task.
type layout struct {
	tree      *project.Tree
	remoteOut string // the directory that stands for -o in a task
	localOut  string // -o, if remoteOut is beside it
}

// newLayout puts the directory of a task's {out} beside -o, so that a path which leads above it means what it does here. That needs an -o
// within the working directory, and no link on the way to it.
func newLayout(ui *output.UI, w *workload.Work, tree *project.Tree) layout {
	l := layout{tree: tree, remoteOut: workdir.OutName}
	if !w.Command.UsesOut() {
		return l
	}
	out := path.Clean(tree.Relative(w.Request.Output.Dir))
	switch {
	case out != "." && filepath.IsLocal(out) && hasNoLinks(path.Dir(out)):
		l.remoteOut, l.localOut = path.Join(path.Dir(out), workdir.OutName), out
	case w.Command.ClimbsFromOut():
		ui.Warnf("files that tasks write above -o %q come back to the working directory, not to the parent of -o\n"+
			"use an -o below the working directory, with no link on the way to it", w.Request.Output.Dir)
	}
	return l
}

func hasNoLinks(dir string) bool {
	resolved, err := filepath.EvalSymlinks(dir)
	return err == nil && filepath.ToSlash(resolved) == dir
}

// rewrite makes the command name its files and its {out} as a task finds them.
func (l layout) rewrite(w *workload.Work) {
	w.Command.SetRewrite(func(name string) string {
		if w.Pieces != nil && w.Pieces.Dir() != "" {
			if below, isPiece := strings.CutPrefix(name, w.Pieces.Dir()); isPiece {
				return piecesDir + filepath.ToSlash(below)
			}
		}
		return l.tree.Relative(name)
	})
	outDir := sheaf.EscapeTemplate(l.remoteOut)
	if !w.Command.NeedsRelativeOut() { // as on this machine
		outDir = "${" + workdir.Reference + "}/" + outDir
	}
	w.Command.SetOutDir(outDir)
}

// cutOut returns the name of a path below the remote directory of {out}.
func (l layout) cutOut(p string) (string, bool) { return strings.CutPrefix(p, l.remoteOut+"/") }

// returnedPath returns the path here of a name that a task has returned. One such as $outdir.log is beside -o.
func (l layout) returnedPath(name string) (string, error) {
	p, err := l.tree.Path(name)
	suffix, hasPrefix := strings.CutPrefix(p, l.remoteOut)
	isBesideOut := hasPrefix && suffix != "" && suffix[0] != '/'
	if isBesideOut && l.localOut != "" {
		p = l.localOut + suffix
	}
	return p, err
}
