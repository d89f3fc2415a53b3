package shellscript

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// habits are the parts of a script that a trap on ERR could disturb, or that escape it.
type habits struct {
	functions       []string
	commands        int // outside substitutions
	hasLoop         bool
	exits           bool // by itself, so that a failure may be no failed step
	loadsCode       bool // which may set traps
	handlesErrors   bool // with a trap that ours would change, or one that turns a failure into a success
	mayStopSilently bool // before its last statement, without a report that reaches stderr
}

func findHabits(file *syntax.File) (h habits) {
	syntax.Walk(file, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.FuncDecl:
			if n.Name != nil {
				h.functions = append(h.functions, n.Name.Value)
			}
		case *syntax.Stmt:
			h.addStatement(n)
		case *syntax.ForClause, *syntax.WhileClause:
			h.hasLoop = true
		}
		return true
	})
	syntax.Walk(file, func(n syntax.Node) bool {
		switch n.(type) {
		case *syntax.CallExpr, *syntax.TestClause, *syntax.ArithmCmd, *syntax.LetClause, *syntax.DeclClause:
			h.commands++
			return false
		}
		return true
	})
	h.mayStopSilently = h.mayStopSilently || len(h.functions) > 0
	return h
}

func (h *habits) addStatement(s *syntax.Stmt) {
	call, isSimple := s.Cmd.(*syntax.CallExpr)
	if !isSimple {
		h.mayStopSilently = h.mayStopSilently || slices.ContainsFunc(s.Redirs, mayRedirectStderr)
		return
	}
	switch name, args := commandOf(call); name {
	case ".", "source", "eval":
		h.loadsCode = true
	case "trap":
		h.mayStopSilently = true
		h.handlesErrors = h.handlesErrors || slices.ContainsFunc(args, func(w *syntax.Word) bool {
			text := wordText(w)
			return strings.EqualFold(Unquote(text), "ERR") || strings.Contains(text, "exit ")
		})
	case "exit":
		h.exits, h.mayStopSilently = true, true
	case "exec", "return", "set":
		h.mayStopSilently = true
	}
}

func wordText(w *syntax.Word) string {
	var text strings.Builder
	_ = syntax.NewPrinter().Print(&text, w) // a builder does not fail
	return text.String()
}

// commandOf returns the name of a command, if that is literal, and its arguments.
func commandOf(call *syntax.CallExpr) (name string, args []*syntax.Word) {
	for args = call.Args; len(args) > 0; {
		if name, args = args[0].Lit(), args[1:]; name != "builtin" && name != "command" {
			break
		}
	}
	return name, args
}

func mayRedirectStderr(r *syntax.Redirect) bool {
	return r.N != nil || r.Op == syntax.RdrAll || r.Op == syntax.AppAll || r.Op == syntax.DplOut
}

// mayReplaceShell reports whether bash runs a program in its own process if that is its last statement.
func (h *habits) mayReplaceShell(s *syntax.Stmt) bool {
	if list, ok := s.Cmd.(*syntax.BinaryCmd); ok && (list.Op == syntax.AndStmt || list.Op == syntax.OrStmt) {
		return h.mayReplaceShell(list.Y)
	}
	call, ok := s.Cmd.(*syntax.CallExpr)
	if !ok || len(call.Args) == 0 || len(s.Redirs) > 0 {
		return false
	}
	name, _ := commandOf(call)
	return !slices.Contains(h.functions, name) &&
		!slices.Contains([]string{"echo", "exit", "printf", "return", "[", "test", ":", "true", "false", "wait"}, name)
}
