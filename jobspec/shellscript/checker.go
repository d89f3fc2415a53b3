package shellscript

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// The options -e and pipefail give wrong results in three ways, which the checker corrects by inserting text on the same lines:
//
//   - They ignore a failure in $(…), <(…) and >(…). An ERR trap would also fire for commands that the script has handled, so each
//     command that could end the script outside a substitution gets its own check.
//   - They count the failure of a writer whose reader has had enough, so that `if zcat F | grep -q X` says no to a match.
//   - They end the script at a step whose status the next one wants to read.

// statusUse is what becomes of the status of a statement. From read on, the script decides something by it.
type statusUse uint8

const (
	unused    statusUse = iota // only -e acts on it, and not in a substitution
	assigned                   // it is the status of an assignment, as in x=$(…)
	dismissed                  // || true follows
	read                       // the next step reads $?
	tested                     // by !, && or ||
	branch                     // by if, while or until
)

// position describes where a statement stands.
type position struct {
	use            statusUse
	readsParts     bool // what follows reads PIPESTATUS, which braces around the pipeline would change
	inSubstitution bool
	inCondition    bool
	inFunction     bool
	// end is return or exit in a function or subshell whose status is read. The shell turns off -e there, so failed steps need that.
	end string
}

// condition returns the position of a condition within the statement.
func (p position) condition(use statusUse) position {
	p.use, p.inCondition = max(p.use, use), true
	return p
}

// inner returns the position of a statement that does not give the status of the one around it.
func (p position) inner() position {
	p.use, p.readsParts = unused, false
	return p
}

// checker finds what to insert into a script.
type checker struct {
	text      string
	functions map[string]*syntax.Stmt
	calls     map[string]statusUse // the most that any caller does with the status of a function
	areRead   map[string]bool      // the functions that run without -e because of a check
	printsOwn bool                 // the script may pass the text of its functions to a shell without the helpers

	inserts    map[uint]string // by offset
	isLenient  bool            // after set +e
	hasIgnored bool            // the shell would ignore a failure in one of its substitutions
}

// check returns a checker that has visited a script.
func check(text string, file *syntax.File) *checker {
	c := &checker{text: text, functions: map[string]*syntax.Stmt{}, calls: map[string]statusUse{},
		areRead: map[string]bool{}, printsOwn: printsFunctions.MatchString(text)}
	for n := range syntax.Preorder(file) {
		if f, ok := n.(*syntax.FuncDecl); ok && f.Name != nil {
			c.functions[f.Name.Value] = f.Body
		}
	}
	for range maxCallDepth { // a function is declared before its callers show how it is used
		before, readBefore := maps.Clone(c.calls), len(c.areRead)
		c.inserts, c.isLenient, c.hasIgnored = map[uint]string{}, false, false
		c.list(file.Stmts, position{})
		if maps.Equal(before, c.calls) && readBefore == len(c.areRead) {
			break
		}
	}
	return c
}

// maxCallDepth is how many functions may pass a status on to a condition. It keeps the time linear.
const maxCallDepth = 8

// result returns the script with the inserts.
func (c *checker) result() string {
	var checked strings.Builder
	from := uint(0)
	for _, offset := range slices.Sorted(maps.Keys(c.inserts)) {
		checked.WriteString(c.text[from:offset] + c.inserts[offset])
		from = offset
	}
	return checked.String() + c.text[from:]
}

// list visits statements, of which the last has a position.
func (c *checker) list(stmts []*syntax.Stmt, last position) {
	for i, s := range stmts {
		at := last
		if i < len(stmts)-1 {
			if at = last.inner(); c.readsStatus(stmts[i+1]) {
				at.use, at.readsParts = read, c.mentionsParts(stmts[i+1:])
			}
		}
		c.stmt(s, at)
	}
}

func (c *checker) stmt(s *syntax.Stmt, at position) {
	switch {
	case s.Background:
		at = at.inner()
	case s.Negated:
		at = at.condition(tested)
	}
	switch x := s.Cmd.(type) {
	case *syntax.BinaryCmd:
		if isPipe(x) {
			c.step(s, at)
			return
		}
		left := at.condition(tested)
		if name := commandName(x.Y); x.Op == syntax.OrStmt && (name == "true" || name == ":") {
			left.use = dismissed
		}
		left.readsParts = at.readsParts || c.mentionsParts([]*syntax.Stmt{x.Y})
		c.stmt(x.X, left)
		c.stmt(x.Y, at)
	case *syntax.FuncDecl:
		if x.Name != nil {
			body := position{use: c.calls[x.Name.Value], inFunction: true}
			if c.areRead[x.Name.Value] {
				body.end = "return"
			}
			c.stmt(x.Body, body)
		}
	case *syntax.TimeClause:
		if x.Stmt != nil {
			c.stmt(x.Stmt, at)
		}
	case *syntax.Block, *syntax.IfClause, *syntax.WhileClause, *syntax.ForClause, *syntax.CaseClause:
		c.command(s, at)
	default:
		c.step(s, at)
	}
}

// step visits a pipeline, a simple command or a subshell: what the option -e acts on.
func (c *checker) step(s *syntax.Stmt, at position) {
	parts := pipelineParts(s)
	last := parts[len(parts)-1]
	hasErrexit := !c.isLenient && !s.Background
	isExcused := at.use == read && hasErrexit
	needsEnd := at.end != "" && at.use == unused && hasErrexit && !at.inCondition && !at.inSubstitution
	c.visitParts(parts, at, isExcused || at.end != "" && !at.inCondition)
	isPlain := !slices.ContainsFunc(parts, c.isCompound)
	isChecked := at.inSubstitution && !at.inCondition && !c.isLenient && !s.Background && isPlain &&
		(at.use == unused || at.use == assigned && slices.ContainsFunc(parts, part.mayFindNothing))
	if isChecked {
		c.allowFailures(parts, at.use == unused)
	} else if at.use >= tested && last.isGrep() && !at.readsParts {
		c.allowFailures(parts[:len(parts)-1], last.isQuiet())
	}
	mayProbe := len(parts) > 1 && !at.readsParts && !(at.inFunction && c.printsOwn)
	switch {
	case !mayProbe:
	case at.inSubstitution && (isChecked || at.use == assigned && isPlain || at.use >= read):
		c.allowEarlyReaders(parts, at.use >= read && last.isGrep())
	case at.use < read, at.inFunction && !at.inCondition && !isPlain: // -e must still hold for its other callers
	case len(parts) == 2 && last.isGrep():
		c.allowEarlyReaders(parts, true)
	case at.use == branch || last.isGrep():
		c.checkCondition(parts)
	}
	if isChecked {
		c.hasIgnored = c.hasIgnored || at.use == unused
		c.wrap(parts[0], last, fmt.Sprintf(" || %s %s %t", failedHelper, parts[0].location(), !last.redirectsStdout()))
	}
	if needsEnd {
		c.wrap(parts[0], last, " || "+at.end)
	}
	if isExcused { // unlike any simple command, this keeps PIPESTATUS
		c.inserts[last.end()] += " && case _ in esac"
	}
}

// visitParts visits the commands of a step. lacksErrexit says that a check turns off -e for them.
func (c *checker) visitParts(parts []part, at position, lacksErrexit bool) {
	for i, p := range parts {
		inside := at
		if i < len(parts)-1 {
			inside = at.inner()
		}
		if _, isSubshell := p.Cmd.(*syntax.Subshell); lacksErrexit && (isSubshell || len(parts) > 1) {
			inside.end = "exit"
		}
		if name := commandName(p.Stmt); lacksErrexit && c.functions[name] != nil {
			c.areRead[name] = true
		}
		c.command(p.Stmt, inside)
	}
}

// allowFailures excuses the commands whose exit code 1 is an answer. With byStderr, it also excuses those whose errors are redirected.
func (c *checker) allowFailures(parts []part, byStderr bool) {
	const unlessOne = " || { _sheaf_status=$?; [ $_sheaf_status = 1 ] || (exit $_sheaf_status); }"
	for _, p := range parts {
		switch {
		case c.isCompound(p):
		case byStderr && (p.pipesErrors || slices.ContainsFunc(p.Redirs, takesErrors)):
			c.wrap(p, p, " || :")
		case !p.mayFindNothing():
		case len(p.Redirs) > 0 && !p.Cmd.End().After(p.Redirs[0].Pos()): // a redirection that fails gives 1 too
			bare := part{Stmt: &syntax.Stmt{Position: p.Position, Cmd: p.Cmd}}
			c.wrap(bare, bare, unlessOne)
		default:
			c.wrap(p, p, unlessOne)
		}
	}
}

// allowEarlyReaders lets each writer fail if the rest of the pipeline has left early. isMatch says that only a grep's answer matters.
func (c *checker) allowEarlyReaders(parts []part, isMatch bool) {
	last := parts[len(parts)-1]
	for i := len(parts) - 1; i > 0; i-- {
		c.wrap(parts[i], last, "; "+moreHelper)
		c.wrap(parts[i-1], last, fmt.Sprintf(" || %s %t", earlyHelper, isMatch))
	}
}

// checkCondition makes a pipeline true if it ends in a grep that leaves early, and ends the script if another reader cuts its writer off.
func (c *checker) checkCondition(parts []part) {
	for _, p := range parts[1:] {
		c.wrap(p, p, "; "+moreHelper)
	}
	last := parts[len(parts)-1]
	c.wrap(parts[0], last, fmt.Sprintf(" || %s %s %t", conditionHelper, parts[0].location(), last.isGrep()))
}

// wrap puts the parts from first to last into braces, with a suffix. It encloses what was wrapped before.
func (c *checker) wrap(first, last part, suffix string) {
	c.inserts[first.start().Offset()] += "{ "
	c.inserts[last.end()] += suffix + "; }"
}

// isCompound reports whether a check would change a command: it turns off set -e in a function, and cannot follow a here document.
func (c *checker) isCompound(p part) bool {
	call, isCall := p.Cmd.(*syntax.CallExpr)
	return !isCall || len(call.Args) == 0 || c.functions[call.Args[0].Lit()] != nil ||
		slices.ContainsFunc(p.Redirs, func(r *syntax.Redirect) bool { return r.Op == syntax.Hdoc || r.Op == syntax.DashHdoc })
}

// command visits what is within one command.
func (c *checker) command(s *syntax.Stmt, at position) {
	call, _ := s.Cmd.(*syntax.CallExpr)
	c.noteSet(call)
	if name := commandName(s); c.functions[name] != nil && at.use >= read {
		c.calls[name] = max(c.calls[name], at.use, tested)
	}
	final := finalSubstitution(call)
	var visit func(syntax.Node) bool
	visit = func(n syntax.Node) bool {
		inside := at.inner()
		inside.inSubstitution = true
		switch x := n.(type) {
		case *syntax.CmdSubst:
			if x == final && (!at.inSubstitution || at.use != unused) {
				inside.use = max(at.use, assigned)
			}
			if !x.Backquotes || !strings.Contains(c.text, "\\`") { // the parser's offsets are wrong within nested ones
				c.subshell(x.Stmts, inside)
			}
		case *syntax.ProcSubst:
			c.subshell(x.Stmts, inside)
		case *syntax.Subshell:
			c.subshell(x.Stmts, at)
		case *syntax.IfClause:
			for ; x != nil; x = x.Else {
				condition := at.inner().condition(branch)
				condition.readsParts = c.mentionsParts(x.Then) || x.Else != nil && c.mentionsParts(slices.Concat(x.Else.Cond, x.Else.Then))
				c.list(x.Cond, condition)
				c.list(x.Then, at)
			}
		case *syntax.WhileClause:
			condition := at.inner().condition(branch)
			condition.readsParts = c.mentionsParts(x.Do)
			c.list(x.Cond, condition)
			c.list(x.Do, at.inner())
		case *syntax.ForClause:
			syntax.Walk(x.Loop, visit)
			c.list(x.Do, at.inner())
		case *syntax.CaseItem:
			c.list(x.Stmts, at)
		case *syntax.Block:
			c.list(x.Stmts, at)
		case *syntax.Stmt:
			if x == s {
				return true
			}
			c.stmt(x, at.inner())
		default:
			return true
		}
		return false
	}
	syntax.Walk(s, visit)
}

// finalSubstitution returns the substitution whose status is that of a command, or nil. call may be nil.
func finalSubstitution(call *syntax.CallExpr) (final *syntax.CmdSubst) {
	if call == nil || len(call.Args) > 0 {
		return nil
	}
	syntax.Walk(call, func(n syntax.Node) bool {
		x, isSubstitution := n.(*syntax.CmdSubst)
		if isSubstitution {
			final = x
		}
		return !isSubstitution
	})
	return final
}

// subshell visits a substitution or a subshell, whose set +e ends with it.
func (c *checker) subshell(stmts []*syntax.Stmt, last position) {
	wasLenient := c.isLenient
	c.list(stmts, last)
	c.isLenient = wasLenient
}

// noteSet follows set +e and set -e. call may be nil.
func (c *checker) noteSet(call *syntax.CallExpr) {
	if call == nil || len(call.Args) < 2 || call.Args[0].Lit() != "set" {
		return
	}
	for i, arg := range call.Args[1:] {
		switch word := arg.Lit(); {
		case word == "--":
			return
		case word == "errexit":
			c.isLenient = strings.HasPrefix(call.Args[i].Lit(), "+")
		case strings.IndexAny(word, "+-") == 0 && strings.Contains(word, "e"):
			c.isLenient = word[0] == '+'
		}
	}
}

// readsStatus reports whether a statement reads the status of the one before it, before it runs a command.
func (c *checker) readsStatus(s *syntax.Stmt) bool { return c.readsFirst(s, "?", "PIPESTATUS") }

// mentionsParts reports whether the first of some statements reads PIPESTATUS before it runs a command.
func (c *checker) mentionsParts(stmts []*syntax.Stmt) bool {
	return len(stmts) > 0 && c.readsFirst(stmts[0], "PIPESTATUS")
}

// readsFirst reports whether a statement expands one of some variables before its first command has run. That may be in a function.
func (c *checker) readsFirst(s *syntax.Stmt, variables ...string) bool {
	for range maxCallDepth {
		found, first := expandsFirst(s, variables)
		name := commandName(first)
		if found || name == "return" && len(first.Cmd.(*syntax.CallExpr).Args) == 1 && variables[0] == "?" {
			return true
		}
		if s = c.functions[name]; s == nil {
			break
		}
	}
	return false
}

// expandsFirst reports whether a statement expands one of some variables until its first command, which it returns.
func expandsFirst(s *syntax.Stmt, variables []string) (found bool, first *syntax.Stmt) {
	var open []syntax.Node
	syntax.Walk(s, func(n syntax.Node) bool {
		if first != nil {
			return false
		}
		switch x := n.(type) {
		case nil: // the end of a node
			first, _ = open[len(open)-1].(*syntax.Stmt)
			open = open[:len(open)-1]
			return true
		case *syntax.FuncDecl:
			return false
		case *syntax.ParamExp:
			found = found || x.Param != nil && slices.Contains(variables, x.Param.Value)
		}
		open = append(open, n)
		return true
	})
	return found, first
}

// DependsOnChecks reports whether a stored script could have succeeded despite a failure in a substitution, or could end otherwise with
// links in the place of its inputs.
func DependsOnChecks(script string, inputs []string) bool {
	body := WithoutPrelude(script)
	words := strings.FieldsFunc(body, func(c rune) bool { return strings.ContainsRune(" \t\n;&|<>()`'\"=", c) })
	file, err := Parse(body)
	return err == nil && check(body, file).hasIgnored ||
		slices.ContainsFunc(words, func(word string) bool { return slices.Contains(inputs, strings.TrimPrefix(word, "./")) })
}
