package shellscript

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// part is a command of a pipeline.
type part struct {
	*syntax.Stmt
	pipesErrors bool // with |&
}

func isPipe(x *syntax.BinaryCmd) bool { return x.Op == syntax.Pipe || x.Op == syntax.PipeAll }

func pipelineParts(s *syntax.Stmt) []part {
	x, ok := s.Cmd.(*syntax.BinaryCmd)
	if !ok || !isPipe(x) {
		return []part{{Stmt: s}}
	}
	writers := pipelineParts(x.X)
	writers[len(writers)-1].pipesErrors = x.Op == syntax.PipeAll
	return append(writers, pipelineParts(x.Y)...)
}

// start returns where the command begins, after any !.
func (p part) start() syntax.Pos {
	if len(p.Redirs) > 0 && (p.Cmd == nil || p.Cmd.Pos().After(p.Redirs[0].Pos())) {
		return p.Redirs[0].Pos()
	}
	if p.Cmd == nil {
		return p.Pos()
	}
	return p.Cmd.Pos()
}

// end returns the offset at which the command ends, before the text of its here documents.
func (p part) end() (offset uint) {
	if p.Cmd != nil {
		offset = p.Cmd.End().Offset()
	}
	for _, r := range p.Redirs {
		offset = max(offset, r.Word.End().Offset())
	}
	return max(offset, p.start().Offset())
}

// location returns the word by which a helper reports the step that begins with this part.
func (p part) location() string { return fmt.Sprintf("%d:%d", p.start().Line(), p.start().Col()) }

func (p part) isGrep() bool { return strings.HasSuffix(commandName(p.Stmt), "grep") }

// isQuiet reports whether a grep has -q, so that it only asks whether there is a match.
func (p part) isQuiet() bool {
	call, ok := p.Cmd.(*syntax.CallExpr)
	return ok && slices.ContainsFunc(call.Args, func(w *syntax.Word) bool {
		flags, isFlag := strings.CutPrefix(w.Lit(), "-")
		return flags == "-quiet" || isFlag && !strings.HasPrefix(flags, "-") && strings.Contains(flags, "q")
	})
}

// mayFindNothing reports whether the exit code 1 is an answer of the command.
func (p part) mayFindNothing() bool {
	name := path.Base(commandName(p.Stmt))
	return p.isGrep() || name == "diff" || name == "cmp"
}

func (p part) redirectsStdout() bool {
	return slices.ContainsFunc(p.Redirs, func(r *syntax.Redirect) bool {
		return strings.Contains(r.Op.String(), ">") && (r.N == nil || r.N.Value == "1")
	})
}

// commandName returns that of a simple command, or "".
func commandName(s *syntax.Stmt) (name string) {
	if call, ok := s.Cmd.(*syntax.CallExpr); ok {
		name, _ = commandOf(call)
	}
	return name
}

// takesErrors reports whether a redirection is 2>&1 or 2>/dev/null.
func takesErrors(r *syntax.Redirect) bool {
	return r.N != nil && r.N.Value == "2" && (r.Op == syntax.DplOut && r.Word.Lit() == "1" || r.Word.Lit() == "/dev/null")
}
