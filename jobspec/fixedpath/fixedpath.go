// Package fixedpath finds the tasks that work only where their inputs and outputs are mounted. On other nodes such a program finds no
// files at the path, and may still succeed.
package fixedpath

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Obstacle returns why a node without mounts cannot run the job's task, or "".
func Obstacle(job *sheaf.Job) string {
	t := &job.Task
	if t.Workspace != nil { // its paths are the user's own
		return ""
	}
	texts := t.Texts()
	for i := range texts {
		texts[i] = shellscript.WithoutPrelude(texts[i])
	}
	for _, f := range t.Files {
		if !t.IsShell() && utf8.Valid(f.Data) { // the scripts of shell use its directories
			texts = append(texts, string(f.Data))
		}
	}
	text := strings.Join(texts, "\n")
	check := func(prefix, name, path string) string {
		variable := prefix + sheaf.VariableName(name)
		isReachedOtherwise := strings.Contains(text, variable) || t.IsShell() && namesPath(text, name)
		if slices.Contains([]string{"", "/", sheaf.WorkingDir}, path) || isReachedOtherwise || !namesPath(text, path) {
			return ""
		}
		return fmt.Sprintf("has no mounts, and the task uses the path %s: write $%s, which has the right path on every node",
			path, variable)
	}
	for _, in := range job.Inputs {
		reason := check("SHEAF_INPUT_", in.Name, in.Mount)
		if reason != "" && strings.TrimSuffix(in.Source, "/") != sheaf.FileURL(in.Mount) {
			return reason
		}
	}
	for _, out := range job.Outputs {
		if reason := check("SHEAF_OUTPUT_", out.Name, out.Path); reason != "" {
			return reason
		}
	}
	return ""
}

var (
	// continued matches the end of a text that a path would continue: a name, a variable, a glob, or something in quotes.
	continued = lazy.Regexp(`([\w.\-/})*~]|[^\x00-\x7f]|[\w})/]["'])$`)
	nameStart = lazy.Regexp(`^([\w.\-]|[^\x00-\x7f])`)
)

// namesPath reports whether text contains path on its own, and not as a part of another path.
func namesPath(text, path string) bool {
	for from := 0; ; {
		i := strings.Index(text[from:], path)
		if i < 0 {
			return false
		}
		from += i
		if !continued.MatchString(text[max(0, from-utf8.UTFMax):from]) && !nameStart.MatchString(text[from+len(path):]) {
			return true
		}
		from++
	}
}
