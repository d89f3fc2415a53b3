package shellscript

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// A shell ignores the failure of a command in $(…), <(…) or >(…). An ERR trap would also fire for commands that the script has handled,
// so each command that could end the script outside a substitution gets its own check, on its own line.

// FailureFile is where a script records the first failure in a substitution. It is in the directory in which the script starts.
const FailureFile = ".sheaf-failed"

// recordFailure defines the function that the checks call. 141 is the exit code for a closed pipe.
const recordFailure = `_sheaf_file=$PWD/` + FailureFile + `; _sheaf_failed() { [ $1 = 141 ] || [ -e "$_sheaf_file" ] || ` +
	`echo "exit code $1 in a substitution at line $2 of shell" >>"$_sheaf_file"; return $1; }; `

// signalFailure defines that function for a command, which starts in the user's directory. A signal that nobody else uses ends the shell
// before it runs the command with the missing value. A trap would wait for that, but the first process of a container needs one.
const signalFailure = `[ $$ != 1 ] || trap 'exit 154' VTALRM; _sheaf_failed() { [ $1 = 141 ] || ` +
	`{ echo "exit code $1 in a substitution at line $2" >&2; kill -s VTALRM $$ 2>/dev/null; }; return $1; }; `

// SubstitutionFailed is the exit code that the signal gives.
const SubstitutionFailed = 154

// LenientIfReadsStatus precedes a script that bash -e gets later, so that it goes on after a failed step if ReadsStatus says so. The
// patterns do not match themselves.
const LenientIfReadsStatus = `case $BASH_EXECUTION_STRING in *[$][?]*|*[$][{][?]*|*PIPE[S]TATUS*) set +e;; esac; `

// WithChecks returns the script of a command, so that a failure in a substitution ends it.
func WithChecks(script string) string {
	if checked := (&checker{isCommand: true}).check(script); checked != script {
		return signalFailure + checked
	}
	return script
}

// ReadsStatus reports whether a script handles failures itself.
func ReadsStatus(script string) bool { return statusVariable.MatchString(script) }

// checker finds the commands in substitutions that would end the script if they stood outside.
type checker struct {
	text      string
	inserts   map[uint]string // by offset
	functions map[string]bool
	isLenient bool // after set +e
	isCommand bool // a grep may find nothing in an assignment too, as in n=$(grep -c x)
}

// checkSubstitutions returns a script with the checks, or the same if it needs none.
func checkSubstitutions(body string) string { return new(checker).check(body) }

func (c *checker) check(body string) string {
	if !strings.ContainsAny(body, "(`") {
		return body
	}
	file, err := Parse(body)
	if err != nil { // the shell reports it
		return body
	}
	c.text, c.inserts, c.functions = body, map[uint]string{}, map[string]bool{}
	c.list(file.Stmts, false, false)
	var checked strings.Builder
	from := uint(0)
	for _, offset := range slices.Sorted(maps.Keys(c.inserts)) {
		checked.WriteString(body[from:offset] + c.inserts[offset])
		from = offset
	}
	return checked.String() + body[from:]
}

var statusVariable = lazy.Regexp(`\$\{?\?|PIPESTATUS`)

// list visits statements. isInside means that they are in a substitution, and isObserved that the shell acts on the status of the last.
func (c *checker) list(stmts []*syntax.Stmt, isInside, isObserved bool) {
	for i, s := range stmts {
		isLast := i == len(stmts)-1
		isHandled := !isLast && statusVariable.MatchString(c.text[stmts[i+1].Pos().Offset():stmts[i+1].End().Offset()])
		isLoop := slices.ContainsFunc(pipelineParts(s), func(part *syntax.Stmt) bool { // its status is that of its last round
			_, isFor := part.Cmd.(*syntax.ForClause)
			_, isWhile := part.Cmd.(*syntax.WhileClause)
			return isFor || isWhile
		})
		mayFindNothing := c.isCommand && slices.ContainsFunc(pipelineParts(s), isGrep)
		c.stmt(s, isInside && !isHandled && (!isLast || !isObserved || isLoop || mayFindNothing))
	}
}

func (c *checker) stmt(s *syntax.Stmt, isInside bool) {
	if s.Negated {
		return
	}
	switch x := s.Cmd.(type) {
	case *syntax.BinaryCmd:
		if x.Op == syntax.AndStmt || x.Op == syntax.OrStmt { // the left side is a condition
			c.stmt(x.Y, isInside)
			return
		}
	case *syntax.FuncDecl:
		if x.Name != nil {
			c.functions[x.Name.Value] = true
		}
		isInside = false // it may be called as a condition
	}
	parts := pipelineParts(s)
	for _, part := range parts {
		c.command(part, isInside)
	}
	if !isInside || s.Background || c.isLenient || slices.ContainsFunc(parts, c.isCompound) {
		return
	}
	for _, part := range parts {
		switch {
		case slices.ContainsFunc(part.Redirs, takesErrors):
			c.wrap(part, part, " || :")
		case isGrep(part): // 1 means that it has found nothing
			c.wrap(part, part, " || { _sheaf_status=$?; [ $_sheaf_status = 1 ] || (exit $_sheaf_status); }")
		}
	}
	c.wrap(s, parts[len(parts)-1], fmt.Sprintf(" || _sheaf_failed $? %d", s.Pos().Line()))
}

// wrap puts the statements from first to last into braces, with a suffix.
func (c *checker) wrap(first, last *syntax.Stmt, suffix string) {
	end := last.Cmd.End().Offset()
	for _, r := range last.Redirs {
		end = max(end, r.End().Offset())
	}
	c.inserts[first.Pos().Offset()] += "{ "
	c.inserts[end] += suffix + "; }"
}

// isCompound reports whether a check would change a command: it turns off set -e in a function, and cannot follow a here document.
func (c *checker) isCompound(s *syntax.Stmt) bool {
	call, isCall := s.Cmd.(*syntax.CallExpr)
	return !isCall || len(call.Args) == 0 || c.functions[call.Args[0].Lit()] ||
		slices.ContainsFunc(s.Redirs, func(r *syntax.Redirect) bool { return r.Op == syntax.Hdoc || r.Op == syntax.DashHdoc })
}

// command visits what is within one command.
func (c *checker) command(s *syntax.Stmt, isInside bool) {
	var assigned syntax.Node // the substitution whose status is that of the command
	call, _ := s.Cmd.(*syntax.CallExpr)
	if call != nil && len(call.Args) == 0 && !isInside {
		syntax.Walk(call, func(n syntax.Node) bool {
			_, isSubstitution := n.(*syntax.CmdSubst)
			if isSubstitution {
				assigned = n
			}
			return !isSubstitution
		})
	}
	c.noteSet(call)
	var visit func(syntax.Node) bool
	visit = func(n syntax.Node) bool {
		switch x := n.(type) {
		case *syntax.CmdSubst:
			if !x.Backquotes || !strings.Contains(c.text, "\\`") { // the parser's offsets are wrong within nested ones
				c.subshell(x.Stmts, true, n == assigned)
			}
		case *syntax.ProcSubst:
			c.subshell(x.Stmts, true, false)
		case *syntax.Subshell:
			c.subshell(x.Stmts, isInside, false)
		case *syntax.IfClause:
			for ; x != nil; x = x.Else {
				c.list(x.Then, isInside, false)
			}
		case *syntax.WhileClause:
			c.list(x.Do, isInside, false)
		case *syntax.ForClause:
			syntax.Walk(x.Loop, visit)
			c.list(x.Do, isInside, false)
		case *syntax.CaseItem:
			c.list(x.Stmts, isInside, false)
		case *syntax.Block:
			c.list(x.Stmts, isInside, false)
		case *syntax.Stmt:
			if x == s {
				return true
			}
			c.stmt(x, isInside)
		default:
			return true
		}
		return false
	}
	syntax.Walk(s, visit)
}

// subshell visits a substitution or a subshell, whose set +e ends with it.
func (c *checker) subshell(stmts []*syntax.Stmt, isInside, isObserved bool) {
	wasLenient := c.isLenient
	c.list(stmts, isInside, isObserved)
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

func isGrep(s *syntax.Stmt) bool {
	call, isCall := s.Cmd.(*syntax.CallExpr)
	return isCall && len(call.Args) > 0 && strings.HasSuffix(call.Args[0].Lit(), "grep")
}

// takesErrors reports whether a redirection is 2>&1 or 2>/dev/null.
func takesErrors(r *syntax.Redirect) bool {
	return r.N != nil && r.N.Value == "2" && (r.Op == syntax.DplOut && r.Word.Lit() == "1" || r.Word.Lit() == "/dev/null")
}

func pipelineParts(s *syntax.Stmt) []*syntax.Stmt {
	if x, ok := s.Cmd.(*syntax.BinaryCmd); ok && (x.Op == syntax.Pipe || x.Op == syntax.PipeAll) {
		return append(pipelineParts(x.X), pipelineParts(x.Y)...)
	}
	return []*syntax.Stmt{s}
}

// DependsOnChecks reports whether a stored script could end otherwise without its checks, or with links in the place of its inputs.
func DependsOnChecks(script string, inputs []string) bool {
	body := WithoutPrelude(script)
	words := strings.FieldsFunc(body, func(c rune) bool { return strings.ContainsRune(" \t\n;&|<>()`'\"=", c) })
	return checkSubstitutions(body) != body ||
		slices.ContainsFunc(words, func(word string) bool { return slices.Contains(inputs, strings.TrimPrefix(word, "./")) })
}
