package shellscript

import (
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// A stored script never changes, because reuse compares it. What helps it to start, and to say where it stopped, is added on the node.
// All of that stands on existing lines, so that their numbers stay. A script that could notice it gets nothing.

const (
	// reportLine prints the line of a command that ends the script. One in a subshell, or after set +e, does not.
	reportLine = `trap 'case ${BASH_SUBSHELL:-}$- in 0*e*) echo "$0: line $LINENO: the script stops here" >&2 || :; esac' ERR; `
	// maxArgument is the longest argument that Linux passes to a program.
	maxArgument = 128<<10 - 1
)

var (
	report    = lazy.Regexp(`sheaf-shell: line (\d+): the script stops here\n?`)
	shellsOwn = lazy.Regexp(`(?m)^sheaf-shell: (-c: )?line \d+: .*\n?\z`)
)

// Launch is the script of a jobspec's shell, as a node starts it.
type Launch struct {
	body     string       // after StrictMode
	file     *syntax.File // nil if the script has a syntax error
	trap     string       // the commands that make bash report lines, or ""
	lastLine int          // where the script has failed if it has reported nothing; 0 if that is uncertain
	bashism  string
	helper   string // defines what the checks of substitutions call; "" without any
}

// Place describes where a script runs.
type Place struct {
	// MayLackBash says that sh may run the script. That reports no lines, since its LINENO is missing or wrong.
	MayLackBash bool
	// NeedsSignals says that the last program must replace the shell, so that it has time to handle a signal. A trap prevents that.
	NeedsSignals bool
	// HasDirs says that the inputs and outputs are directories of the working directory, so that the script must not link them.
	HasDirs bool
}

// NewLaunch prepares a stored script. It returns nil for a text that is none.
func NewLaunch(script string, place Place) *Launch {
	body, ok := strings.CutPrefix(script, StrictMode)
	if !ok {
		return nil
	}
	if place.HasDirs {
		body = WithoutPrelude(script)
	}
	l := &Launch{body: checkSubstitutions(body)}
	if l.body != body {
		body, l.helper = l.body, recordFailure
	}
	file, err := Parse(body)
	if err != nil {
		l.bashism = "its syntax"
		return l
	}
	l.file, l.bashism = file, findBashism(file, body)
	hasRoom := len(StrictMode+l.helper+body)+len(reportLine)+100 < maxArgument
	if len(file.Stmts) > 0 && strings.Contains(strings.TrimSpace(body), "\n") && hasRoom {
		l.addTrap(place)
	}
	return l
}

func (l *Launch) addTrap(place Place) {
	habits, last := findHabits(l.file), l.file.Stmts[len(l.file.Stmts)-1]
	if habits.handlesErrors {
		return
	}
	if place.NeedsSignals && habits.mayReplaceShell(last) {
		if habits.loadsCode || readsStatus(last) || habits.callsFunction(last) {
			return // the command that removes the trap could remove another, and sets $?
		}
		start := last.Pos().Offset()
		l.body = l.body[:start] + "trap - ERR 2>/dev/null || :; " + l.body[start:]
	}
	l.trap = reportLine
	if len(habits.functions) > 0 && !habits.loadsCode { // functions inherit it
		l.trap = "set -E; " + reportLine
	}
	if !place.MayLackBash && !habits.loadsCode && !habits.mayStopSilently {
		l.lastLine = int(last.Pos().Line())
	}
}

// Bash returns the script for bash -c.
func (l *Launch) Bash() string { return StrictMode + l.trap + l.helper + l.body }

// RecordsFailures reports whether the script may write [FailureFile].
func (l *Launch) RecordsFailures() bool { return l.helper != "" }

// chooseShell gets the two prefixes and the body as its arguments.
const chooseShell = `command -v bash >/dev/null && exec bash -c "$1$3" "$0"; exec sh -c "$2$3" "$0"`

// AnyShell returns the arguments of sh for an image that may lack bash. name is $0.
func (l *Launch) AnyShell(name string) []string {
	return []string{"-c", chooseShell, name, StrictMode + l.trap, l.posixPrefix(), l.helper + l.body}
}

func (l *Launch) posixPrefix() string {
	fail := func(reason string) string {
		message := "the script needs bash for " + reason + ", and the image has only sh: choose an image with bash"
		return `echo "$0: "` + SingleQuote(message) + ` >&2; exit 2; `
	}
	switch {
	case l.bashism != "":
		return fail(l.bashism) + "\n" // sh would parse the rest of the line first
	case hasPipeline(l.file):
		return "set -eu; if (set -o pipefail) 2>/dev/null; then set -o pipefail; else " + fail("failures in pipelines") + "fi; "
	}
	return "set -eu; "
}

// FailedLine returns the line at which the script has failed, or 0 if that is unknown or the shell has said it. stderr is the end of what
// it has printed, and rest is that without the report.
func (l *Launch) FailedLine(stderr string) (line int, rest string) {
	line, rest = l.lastLine, stderr
	if all := report.FindAllStringSubmatchIndex(stderr, -1); all != nil {
		m := all[len(all)-1]
		line, _ = strconv.Atoi(stderr[m[2]:m[3]]) // 0 if it is too large
		rest = strings.TrimSuffix(stderr[:m[0]]+stderr[m[1]:], "\n")
	}
	if shellsOwn.MatchString(rest) {
		return 0, rest
	}
	return line, rest
}
