package shellscript

import (
	"io"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"
)

const (
	// maxFields bounds the words that are found in a script: each costs a lookup, and braces multiply.
	maxFields = 2000
	// maxFieldBytes is the length of the longest path.
	maxFieldBytes = 4096
)

// Field is a word of a script after its expansion.
type Field struct {
	Text     string
	Written  bool // it is the target of > or tee
	Appended bool // stdout is appended to it, by >> or tee -a
}

// Fields returns the words of a script that may name files, as far as they are known without running it: it expands braces, ~, $(pwd), and
// the variables of getenv and of its assignments, but no globs. Text that is no script has none.
func Fields(script string, getenv func(name string) string) []Field {
	e := &expander{assigned: map[string]string{}}
	e.config = &expand.Config{
		Env: expand.FuncEnviron(func(name string) string {
			if value, ok := e.assigned[name]; ok {
				return value
			}
			return getenv(name)
		}),
		CmdSubst: func(w io.Writer, _ *syntax.CmdSubst) error { // isKnown accepts only pwd
			_, err := io.WriteString(w, getenv("PWD"))
			return err
		},
	}
	e.addScript(script, 0)
	return e.fields
}

type expander struct {
	config   *expand.Config
	assigned map[string]string
	fields   []Field
}

func (e *expander) addScript(script string, depth int) {
	file, err := Parse(script)
	if err != nil || depth > maxDepth {
		return
	}
	syntax.Walk(file, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.Assign:
			if n.Name != nil && n.Value != nil && isKnown(n.Value) {
				if value, err := expand.Literal(e.config, n.Value); err == nil && len(value) <= maxFieldBytes {
					e.assigned[n.Name.Value] = value
					e.add(value, false)
				}
			}
		case *syntax.Redirect:
			if n.Hdoc == nil && n.Op != syntax.WordHdoc {
				first := len(e.fields)
				e.addWords(isOutput(n), n.Word)
				if (n.Op == syntax.AppOut || n.Op == syntax.AppAll) && (n.N == nil || n.N.Value == "1") {
					e.markAppended(first)
				}
			}
		case *syntax.WordIter:
			e.addWords(false, n.Items...)
		case *syntax.CallExpr:
			if len(n.Args) == 0 || n.Args[0].Lit() == "mkdir" {
				break
			}
			first, isTee := len(e.fields), n.Args[0].Lit() == "tee"
			args := e.addWords(isTee, n.Args...)
			if isTee && (slices.Contains(args, "-a") || slices.Contains(args, "--append")) {
				e.markAppended(first + 1)
			}
			if call, ok := FindShell(args); ok {
				e.addScript(args[call.Script], depth+1)
			}
		}
		return len(e.fields) < maxFields
	})
}

func (e *expander) addWords(written bool, words ...*syntax.Word) (args []string) {
	for _, w := range words {
		if !isKnown(w) {
			continue
		}
		for text, err := range expand.FieldsSeq(e.config, w) {
			if err != nil || len(e.fields) >= maxFields {
				break
			}
			args = append(args, text)
			e.add(text, written)
		}
	}
	return args
}

func (e *expander) markAppended(first int) {
	for i := first; i < len(e.fields); i++ {
		e.fields[i].Appended = true
	}
}

func (e *expander) add(text string, written bool) {
	if text == "" || len(text) > maxFieldBytes {
		return
	}
	e.fields = append(e.fields, Field{Text: text, Written: written})
	if _, value, _ := strings.Cut(text, "="); value != "" { // as in --config=a.yaml
		e.fields = append(e.fields, Field{Text: value, Written: written})
	}
}

// isKnown reports whether the value of a word depends on nothing but variables and the working directory.
func isKnown(w *syntax.Word) bool {
	known := true
	syntax.Walk(w, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.ArithmExp, *syntax.ProcSubst, *syntax.ExtGlob:
			known = false
		case *syntax.ParamExp:
			known = known && n.Param != nil && !n.Excl && n.Index == nil && n.Slice == nil && n.Repl == nil &&
				(n.Exp == nil || n.Exp.Op != syntax.OtherParamOps)
		case *syntax.CmdSubst:
			known = known && len(n.Stmts) == 1 && slices.ContainsFunc(n.Stmts, isPwd)
		}
		return known
	})
	return known
}

func isPwd(s *syntax.Stmt) bool {
	call, ok := s.Cmd.(*syntax.CallExpr)
	return ok && len(call.Args) > 0 && call.Args[0].Lit() == "pwd"
}

// maxExpansion bounds the search for the end of an expansion.
const maxExpansion = 200

// ExpansionAt returns the ${…} at the start of a text if a shell would expand it, and otherwise "".
func ExpansionAt(text []byte) string {
	depth := 0
	for i, c := range text[:min(len(text), maxExpansion)] {
		switch c {
		case '\n':
			return ""
		case '{':
			depth++
		case '}':
			if depth--; depth > 0 {
				continue
			}
			if _, err := Parse(string(text[:i+1])); err != nil {
				return ""
			}
			return string(text[:i+1])
		}
	}
	return ""
}
