package shellscript

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// A stored or typed script never changes, because reuse compares it. Its checks, and what helps it to say where it stopped, are added when
// it starts. All of that stands on existing lines, so that their numbers stay. A script that could notice the trap gets none.

const (
	setTrap = `trap "$` + trapVariable + `" ERR; `
	// removeTrap keeps a trap that loaded code has set. It costs a process, so other scripts get removeAnyTrap.
	removeTrap    = `case $(trap -p ERR 2>/dev/null || :) in *sheaf-shell*) trap - ERR; esac; `
	removeAnyTrap = "trap - ERR 2>/dev/null || :; "
	// maxArgument is the longest argument that Linux passes to a program, less space for the helpers.
	maxArgument = 128<<10 - 4<<10
)

// Launch is a script with its checks: the shell of a jobspec, or a quoted command.
type Launch struct {
	place  Place
	source string       // what the user has written
	file   *syntax.File // of source; nil if that has a syntax error
	habits habits
	links  string // the commands that link inputs and outputs
	body   string // source with the checks
	trap   string // the commands that make bash report where it stops, or ""
	// lastLine is where the script has failed if it has reported nothing; 0 if that is uncertain.
	lastLine int
	isShell  bool
}

// Place describes where a script runs.
type Place struct {
	// MayLackBash says that sh may run the script. That reports no lines, since its LINENO is missing or wrong.
	MayLackBash bool
	// NeedsSignals says that the last program must replace the shell, so that it has time to handle a signal. A trap prevents that.
	NeedsSignals bool
	// HasDirs says that the inputs and outputs are directories of the working directory, so that the script must not link them.
	HasDirs bool
	// Placeholders has the text that the user has written for each variable that stands for a value.
	Placeholders map[string]string
}

// NewLaunch prepares the stored script of a jobspec's shell. It returns nil for a text that is none.
func NewLaunch(script string, place Place) *Launch {
	if !strings.HasPrefix(script, StrictMode) {
		return nil
	}
	l := NewCommand(WithoutPrelude(script), place)
	l.isShell = true
	if !place.HasDirs {
		l.links = script[len(StrictMode) : len(script)-len(l.source)]
	}
	return l
}

// MayNeedChecks is false for most scripts that [NewCommand] leaves as they are, and is much faster.
func MayNeedChecks(script string) bool { return strings.ContainsAny(script, ";&|(`\n") }

// NewCommand prepares a quoted command, whose shell gets -e and pipefail as options.
func NewCommand(script string, place Place) *Launch {
	l := &Launch{place: place, source: script, body: script}
	file, err := Parse(script)
	if err != nil { // the shell reports it
		return l
	}
	l.file, l.habits = file, findHabits(file)
	c := check(script, file)
	if l.hasSteps() && !l.habits.handlesErrors && len(c.result()) < maxArgument {
		l.addTrap(c)
	}
	l.body = c.result()
	return l
}

func (l *Launch) isMultiline() bool { return strings.Contains(strings.TrimSpace(l.source), "\n") }

// hasSteps reports whether a failure of the script could be that of several commands.
func (l *Launch) hasSteps() bool {
	return l.habits.commands > 1 || l.habits.commands == 1 && (l.isMultiline() || l.habits.hasLoop)
}

func (l *Launch) addTrap(c *checker) {
	stmts := l.file.Stmts
	last := len(stmts) - 1
	untrapped := last // the first statement that runs without the trap, if any does
	if l.place.NeedsSignals && l.habits.mayReplaceShell(stmts[last]) {
		for untrapped > 0 && (c.readsStatus(stmts[untrapped]) || c.readsFirst(stmts[untrapped], "_")) { // the removal would change those
			untrapped--
		}
		if _, isSimple := stmts[0].Cmd.(*syntax.CallExpr); untrapped == 0 && isSimple {
			return
		}
		remove, start := removeAnyTrap, stmts[untrapped].Pos().Offset()
		if l.habits.loadsCode {
			remove = removeTrap
		}
		c.inserts[start] = remove + c.inserts[start]
	}
	l.trap = setTrap
	if len(l.habits.functions) > 0 && !l.habits.loadsCode { // functions inherit it
		l.trap = "set -E; " + setTrap
	}
	if !l.place.MayLackBash && !l.habits.loadsCode && !l.habits.mayStopSilently && untrapped == last {
		l.lastLine = int(stmts[last].Pos().Line())
	}
}

// prefix returns what precedes the body in bash.
func (l *Launch) prefix() string { return l.trap + exportHelpers(l.body) }

// Command returns the script of a quoted command, without the definitions that it needs.
func (l *Launch) Command() string {
	if l.place.MayLackBash {
		return l.body
	}
	return l.prefix() + l.body
}

// Definitions returns what must precede [Launch.Command].
func (l *Launch) Definitions() string {
	return define(l.Command(), recordBySignal, !l.place.MayLackBash)
}

// Bash returns the script of a jobspec's shell for bash -c.
func (l *Launch) Bash() string { return l.bashPrefix() + l.body }

func (l *Launch) bashPrefix() string {
	return StrictMode + l.links + define(l.trap+l.body, recordInFile, true) + l.prefix()
}

// RecordsFailures reports whether the script may write [FailureFile].
func (l *Launch) RecordsFailures() bool { return needsRecord(l.body) }

// chooseShell gets the two prefixes and the body as its arguments.
const chooseShell = `command -v bash >/dev/null && exec bash -c "$1$3" "$0"; exec sh -c "$2$3" "$0"`

// AnyShell returns the arguments of sh for an image that may lack bash. name is $0.
func (l *Launch) AnyShell(name string) []string {
	return []string{"-c", chooseShell, name, l.bashPrefix(), l.posixPrefix(), l.body}
}

// bashism returns the first construct of the script that needs bash, or "".
func (l *Launch) bashism() string {
	if l.file == nil {
		return "its syntax"
	}
	return findBashism(l.file, l.source)
}

func (l *Launch) posixPrefix() string {
	fail := func(reason string) string {
		message := "the script needs bash for " + reason + ", and the image has only sh: choose an image with bash"
		return `echo "$0: "` + SingleQuote(message) + ` >&2; exit 2; `
	}
	if bashism := l.bashism(); bashism != "" {
		return fail(bashism) + "\n" // sh would parse the rest of the line first
	}
	options := "set -eu; "
	if hasPipeline(l.file) {
		options += "if (set -o pipefail) 2>/dev/null; then set -o pipefail; else " + fail("failures in pipelines") + "fi; "
	}
	return options + l.links + define(l.body, recordInFile, false)
}
