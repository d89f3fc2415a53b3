package shellscript

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// jobReference matches a run-time reference of a job, such as ${item.path}, which a shell would reject.
var jobReference = lazy.Regexp(`\$\{\w+\.[^}]*\}`)

// Targets returns the source of the words that a script redirects output to or gives to tee, one to a line. A ">" in quotes, comments or
// here-documents is no redirection, and text that is no script has none.
func Targets(script string) string {
	file, err := Parse(jobReference.ReplaceAllStringFunc(script, func(ref string) string { return strings.Repeat("_", len(ref)) }))
	if err != nil {
		return ""
	}
	var targets strings.Builder
	source := func(w *syntax.Word) string { return script[w.Pos().Offset():w.End().Offset()] }
	syntax.Walk(file, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.Redirect:
			if isOutput(n) {
				targets.WriteString(source(n.Word) + "\n")
			}
		case *syntax.CallExpr:
			var args []string
			for i, w := range n.Args {
				arg, _ := constant(w)
				args = append(args, arg)
				if i > 0 && args[0] == "tee" {
					targets.WriteString(source(w) + "\n")
				}
			}
			if call, ok := FindShell(args); ok {
				targets.WriteString(Targets(args[call.Script]))
			}
		}
		return true
	})
	return targets.String()
}

func isOutput(r *syntax.Redirect) bool {
	return strings.Contains(r.Op.String(), ">") && r.Op != syntax.RdrInOut
}
