package run

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/journal"
)

// maxNamedToolDirs is how many environments, caches and the like noteView lists.
const maxNamedToolDirs = 5

// noteLack says what remote tasks lack or lose. A run that only reuses their results repeats it. With -detach, -q prints only the ID.
func (r *Runner) noteLack(line string) {
	if !r.UI.Quiet || !r.remoteFlags.detach {
		r.UI.Notef("%s", line)
	}
	r.journal.Repeat(journal.TasksSaw, line)
}

// warnLack is noteLack for warnings.
func (r *Runner) warnLack(warnings ...string) {
	for _, w := range warnings {
		r.UI.Warn(w)
		r.journal.Repeat(journal.TasksLacked, w)
	}
}

// noteView prints a line about what tasks see. Every run does, because no search of scripts finds computed paths.
func (t *uploads) noteView() {
	sent, ignored, results := t.tree.Counts()
	line, missing := "tasks see "+output.Count(sent, "project file"), []string(nil)
	if t.list.Kind == items.Files {
		if line += " and their own item"; t.list.Batched() || t.list.Grouped() {
			line += "s"
		}
		if t.tree.HidesItems(t.tasks) {
			missing = append(missing, "the other items")
		}
	}
	if p := t.tree.HiddenValue(t.tasks); p != "" {
		missing = append(missing, fmt.Sprintf("other tasks' files such as %q", p))
	}
	if !t.tree.HasWorkDir() {
		missing = append(missing, "the rest of this directory")
	}
	if dir := t.outputFlags.dir; dir != "" && !t.tree.SendsToAll(filepath.ToSlash(filepath.Clean(t.tree.Relative(dir)))) {
		if _, err := os.Stat(dir); err == nil {
			missing = append(missing, output.Escape(filepath.Clean(dir))+"/")
		}
	}
	if len(results) > 0 {
		missing = append(missing, fmt.Sprintf("%s such as %q", output.Count(len(results), "earlier result"), slices.Min(results)))
	}
	if ignored > 0 {
		missing = append(missing, output.Count(ignored, "ignored file"))
	}
	if dirs := t.tree.ToolDirs(); len(dirs) > maxNamedToolDirs {
		missing = append(missing, fmt.Sprintf("%d directories of tools such as %s/", len(dirs), output.Escape(dirs[len(dirs)-1])))
	} else {
		for _, dir := range dirs {
			missing = append(missing, output.Escape(dir)+"/")
		}
	}
	switch last := len(missing) - 1; {
	case last < 0:
		line += " (-with PATH adds others)"
	case last == 0:
		line += fmt.Sprintf(", not %s (-with PATH adds them)", missing[0])
	default:
		line += fmt.Sprintf(", not %s or %s (-with PATH adds them)", strings.Join(missing[:last], ", "), missing[last])
	}
	if len(t.tasks) > 1 && len(missing) > 0 {
		line += ", nor what other tasks write"
	} else if len(t.tasks) > 1 {
		line += ", not what other tasks write"
	}
	if p := t.tree.ReadOnly(); p != "" {
		line += fmt.Sprintf("; files of large paths, such as %q, are read-only hard links, and cp and tar keep that mode", p)
	}
	t.noteLack(line + "; " + t.describeOutside())
}

// describeOutside says what tasks see of the rest of this machine.
func (t *uploads) describeOutside() string {
	text := "nothing outside this directory"
	sent, hasItems := t.tree.Outside()
	if sent {
		text = "nothing else outside this directory"
	}
	if root := t.tree.WorkTree(); root != "" {
		text += " (-project " + root + " sends the repository)"
	}
	if hasItems {
		text += ", even beside the items"
	}
	if p := t.tree.CopiedLink(); p != "" {
		text += fmt.Sprintf("; links such as %q arrive as copies", p)
	}
	if t.relativeItem != "" {
		text += fmt.Sprintf("; {} becomes relative, such as %q", t.relativeItem)
	}
	return text + "; programs, ~ and absolute paths are the node's"
}

// describeDirName returns a clause about the name of the working directory, if the caller has reached it through a link with another.
func describeDirName() string {
	typed, _ := os.Getwd() // without it, EvalSymlinks returns "."
	if dir, err := filepath.EvalSymlinks(typed); err == nil && filepath.Base(dir) != filepath.Base(typed) {
		return fmt.Sprintf("; their $PWD ends with %q, not with the name of your link", filepath.Base(dir))
	}
	return ""
}
