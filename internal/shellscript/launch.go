package shellscript

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// A stored script never changes, because reuse compares it. What helps it to start, and to say where it stopped, is added on the node.
// All of that stands on existing lines, so that their numbers stay.

const (
	// reportLine prints the line of a command that ends the script. One in a subshell, or after set +e, does not.
	reportLine = `trap 'case ${BASH_SUBSHELL:-0}$- in 0*e*) echo "$0: line $LINENO: the script stops here" >&2; esac' ERR`
	// reportEnd is for shells without ERR. It tells [Launch.FailedLine] that they cannot report lines.
	reportEnd = `trap '[ $? = 0 ] || echo "$0: the script stops here" >&2' EXIT`
	// maxArgument is the longest argument that Linux passes to a program.
	maxArgument = 128<<10 - 1
)

var (
	report       = regexp.MustCompile(`sheaf-shell: (?:line (\d+): )?the script stops here\n?$`)
	shellsOwn    = regexp.MustCompile(`(?m)^sheaf-shell: (-c: )?line \d+: .*\n?\z`)
	ownTrap      = regexp.MustCompile(`\bERR\b`)
	readsStatus  = regexp.MustCompile(`\$\{?[?_]|PIPESTATUS`)
	mayEndScript = []string{".", "builtin", "command", "eval", "exec", "exit", "return", "set", "source", "trap"}
)

// Launch is the script of a jobspec's shell, as a node starts it.
type Launch struct {
	body string       // after StrictMode
	file *syntax.File // nil if the script has a syntax error
	// reports says that a trap prints the line at which the script stops. lastLine, unless it is 0, is that line if nothing was printed.
	reports  bool
	lastLine int
	bashism  string
}

// NewLaunch prepares a stored script. It returns nil for a text that is none.
func NewLaunch(script string) *Launch {
	body, ok := strings.CutPrefix(script, StrictMode)
	if !ok {
		return nil
	}
	l := &Launch{body: body}
	file, err := Parse(body)
	if err != nil {
		l.bashism = "its syntax"
		return l
	}
	l.file, l.bashism = file, findBashism(file, body)
	hasRoom := len(script)+len(reportLine)+100 < maxArgument
	if len(file.Stmts) == 0 || !strings.Contains(strings.TrimSpace(body), "\n") || ownTrap.MatchString(body) || !hasRoom {
		return l
	}
	l.reports = true
	last := file.Stmts[len(file.Stmts)-1]
	if reportsEveryStop(file) {
		l.lastLine = int(last.Pos().Line())
	}
	// Without a trap, a shell lets its last program replace it. That program then gets signals, and time to handle them.
	if start := last.Pos().Offset(); mayReplaceShell(last) && !readsStatus.MatchString(body[start:]) {
		l.body = body[:start] + "trap - ERR 2>/dev/null || :; " + body[start:]
	}
	return l
}

func mayReplaceShell(s *syntax.Stmt) bool {
	if list, ok := s.Cmd.(*syntax.BinaryCmd); ok && (list.Op == syntax.AndStmt || list.Op == syntax.OrStmt) {
		return mayReplaceShell(list.Y)
	}
	call, ok := s.Cmd.(*syntax.CallExpr)
	return ok && len(call.Args) > 0 && len(s.Redirs) == 0 && !slices.Contains(mayEndScript, call.Args[0].Lit())
}

// reportsEveryStop reports whether a script cannot fail before its last statement, unless the trap's line reaches stderr.
func reportsEveryStop(file *syntax.File) bool {
	isCertain := true
	syntax.Walk(file, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.FuncDecl:
			isCertain = false
		case *syntax.CallExpr:
			isCertain = isCertain && (len(n.Args) == 0 || !slices.Contains(mayEndScript, n.Args[0].Lit()))
		case *syntax.Stmt:
			_, isSimple := n.Cmd.(*syntax.CallExpr)
			isCertain = isCertain && (isSimple || !slices.ContainsFunc(n.Redirs, mayRedirectStderr))
		}
		return isCertain
	})
	return isCertain
}

func mayRedirectStderr(r *syntax.Redirect) bool {
	return r.N != nil || r.Op == syntax.RdrAll || r.Op == syntax.AppAll || r.Op == syntax.DplOut
}

// Bash returns the script for bash -c.
func (l *Launch) Bash() string { return l.bashPrefix() + l.body }

func (l *Launch) bashPrefix() string {
	if l.reports {
		return StrictMode + "set -E; " + reportLine + "; "
	}
	return StrictMode
}

// chooseShell gets the two prefixes and the body as its arguments.
const chooseShell = `command -v bash >/dev/null && exec bash -c "$1$3" "$0"; exec sh -c "$2$3" "$0"`

// AnyShell returns the arguments of sh for an image that may lack bash. name is $0.
func (l *Launch) AnyShell(name string) []string {
	return []string{"-c", chooseShell, name, l.bashPrefix(), l.posixPrefix(), l.body}
}

func (l *Launch) posixPrefix() string {
	fail := func(reason string) string {
		message := "the script needs bash for " + reason + ", and the image has only sh: choose an image with bash"
		return `echo "$0: "'` + strings.ReplaceAll(message, "'", `'\''`) + `' >&2; exit 2; `
	}
	if l.bashism != "" {
		return fail(l.bashism) + "\n" // sh would parse the rest of the line first
	}
	prefix := "set -eu; "
	if hasPipeline(l.file) {
		prefix += "if (set -o pipefail) 2>/dev/null; then set -o pipefail; else " + fail("failures in pipelines") + "fi; "
	}
	if l.reports {
		prefix += reportLine + " 2>/dev/null || " + reportEnd + "; "
	}
	return prefix
}

// FailedLine returns the line at which the script has failed, or 0 if that is unknown or the shell has said it. stderr is the end of what
// it has printed, and rest is that without the report.
func (l *Launch) FailedLine(stderr string) (line int, rest string) {
	if m := report.FindStringSubmatchIndex(stderr); m != nil {
		if m[2] >= 0 {
			line, _ = strconv.Atoi(stderr[m[2]:m[3]]) // 0 if it is too large
		}
		return line, strings.TrimSuffix(stderr[:m[0]], "\n")
	}
	if shellsOwn.MatchString(stderr) || strings.Contains(stderr, "the script stops here") {
		return 0, stderr
	}
	return l.lastLine, stderr
}
