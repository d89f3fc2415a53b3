package shellscript

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	stepHint         = "a failed step ends the task; if it may fail, write STEP || true"
	substitutionHint = "if it may fail, write || true before the closing parenthesis"
	pipeHint         = "SIGPIPE: a reader such as head left the pipeline early; if that is intended, begin the script with set +o pipefail;"
	unsetHint        = "an unset variable ends the task; set it in env, or write $${%s:-}"

	beforeStep = ", in "
	// brokenPipe is the exit code of a command that was killed by SIGPIPE.
	brokenPipe = 141
	// maxShownStep keeps a message within a few lines.
	maxShownStep = 100
)

var (
	// stopReport is what the trap prints, and checkReport what a check prints or records.
	stopReport  = lazy.Regexp(`sheaf-shell: line (\d+): the script stops here(?:, after ([\d ]+) from (.*))?\n?`)
	checkReport = lazy.Regexp(`sheaf-shell: (\d+:\d+): (exit code \d+ in a (substitution|condition))\n?`)
	shellsOwn   = lazy.Regexp(`(?m)^(sheaf-shell|bash): (-c: )?line \d+: .*\n?\z`)
	unsetError  = lazy.Regexp(`(?m)^sheaf-shell: (?:line )?\d+: \$?(\w+): (?:unbound variable|parameter not set)$`)
	closedPipe  = lazy.Regexp(`(?i)broken ?pipe|SIGPIPE|EPIPE`)
	placeholder = lazy.Regexp(`"\$\{?(\w+)(?:\[@\])?\}?"|\$\{(\w+)\}`)
)

// Failure explains why a script has failed.
type Failure struct {
	Cause  string // such as: exit code 1 at line 3 of shell, in "grep x a"
	Hint   string // "" unless an ordinary shell might have gone on
	Stderr string // without what was added to find the step
}

// WithoutReports removes from stderr what a script has printed for [Launch.Explain].
func WithoutReports(stderr string) string {
	if !strings.Contains(stderr, "sheaf-shell: ") {
		return stderr
	}
	return checkReport.ReplaceAllString(stopReport.ReplaceAllString(stderr, ""), "")
}

// Explain describes the exit of a script with a code. cause says that in words. stderr is the end of what the script has printed, or
// the content of its [FailureFile].
func (l *Launch) Explain(cause string, code int, stderr string) Failure {
	f := Failure{Cause: cause, Stderr: strings.TrimSuffix(WithoutReports(stderr), "\n")}
	if m := checkReport.FindStringSubmatch(stderr); m != nil {
		line, _ := strconv.Atoi(m[1][:strings.IndexByte(m[1], ':')]) // 0 if it is too large
		f.Cause, f.Hint = m[2]+l.describe(line, l.findLocation(m[1])), substitutionHint
		if m[3] == "condition" {
			f.Hint = pipeHint
		}
		return f
	}
	if all := stopReport.FindAllStringSubmatch(stderr, -1); all != nil {
		m := all[len(all)-1]
		line, _ := strconv.Atoi(m[1]) // the same
		codes := strings.Fields(m[2])
		step := l.findStep(line, len(codes), m[3])
		if shellsOwn.MatchString(f.Stderr) { // it has the line
			line = 0
		}
		f.Cause, f.Hint = cause+l.describe(line, step), stepHint
		if len(codes) > 1 && codes[len(codes)-1] == "0" && (code == brokenPipe || closedPipe.MatchString(f.Stderr)) {
			f.Hint = pipeHint
		}
	} else if !shellsOwn.MatchString(f.Stderr) {
		f.Cause += l.describe(l.lastLine, nil)
	}
	switch m := unsetError.FindStringSubmatch(f.Stderr); {
	case m != nil:
		f.Hint = fmt.Sprintf(unsetHint, m[1])
	case code == brokenPipe && l.file != nil && hasPipeline(l.file):
		f.Hint = pipeHint
	case code == signalled && !l.isShell && l.RecordsFailures(): // its stderr was redirected
		f.Cause, f.Hint = "a command in a substitution has failed", substitutionHint
	case f.Hint == "" && l.habits.commands > 1 && !l.habits.exits && strings.TrimSpace(f.Stderr) == "": // as after a grep without a match
		f.Hint = stepHint
	}
	return f
}

// describe returns the words that follow the cause of a failure. line may be 0, and step nil.
func (l *Launch) describe(line int, step []part) (where string) {
	if line > 0 && l.isMultiline() {
		if where = fmt.Sprintf(" at line %d", line); l.isShell {
			where += " of shell"
		}
	}
	if step == nil {
		return where
	}
	text := placeholder.ReplaceAllStringFunc(l.source[step[0].start().Offset():step[len(step)-1].end()], func(use string) string {
		m := placeholder.FindStringSubmatch(use)
		return cmp.Or(l.place.Placeholders[m[1]+m[2]], use)
	})
	text = strings.Join(strings.Fields(strings.ReplaceAll(text, "\\\n", " ")), " ")
	return where + beforeStep + "`" + sheaf.Shorten(text, maxShownStep) + "`"
}

// CutStep splits a [Failure.Cause] into how the script has ended, and its step, which may be "".
func CutStep(cause string) (ending, step string) {
	ending, _, _ = strings.Cut(cause, beforeStep+"`")
	return ending, strings.TrimPrefix(cause[len(ending):], beforeStep)
}

// steps calls visit for each pipeline, simple command and subshell, and looks into it if visit says so.
func (l *Launch) steps(visit func([]part) bool) {
	if l.file == nil {
		return
	}
	syntax.Walk(l.file, func(n syntax.Node) bool {
		s, ok := n.(*syntax.Stmt)
		if !ok {
			return true
		}
		switch x := s.Cmd.(type) {
		case *syntax.BinaryCmd:
			return !isPipe(x) || visit(pipelineParts(s))
		case *syntax.CallExpr, *syntax.Subshell, *syntax.TestClause, *syntax.ArithmCmd, *syntax.LetClause, *syntax.DeclClause:
			return visit(pipelineParts(s))
		}
		return true
	})
}

// findLocation returns the step that a check has reported, or nil.
func (l *Launch) findLocation(location string) (found []part) {
	l.steps(func(step []part) bool {
		if found == nil && step[0].location() == location {
			found = step
		}
		return found == nil
	})
	return found
}

// findStep returns the step that the trap has reported, or nil if that is ambiguous. command is one of its parts as bash prints it, with
// other spaces and with the checks.
func (l *Launch) findStep(line, parts int, command string) (found []part) {
	compact := func(text string) string {
		return strings.Join(strings.Fields(strings.ReplaceAll(text, "\\\n", "")), "")
	}
	command = compact(command)
	similarity := func(p part) (common int) {
		text := compact(l.source[p.start().Offset():p.end()])
		for common < min(len(text), len(command)) && text[common] == command[common] {
			common++
		}
		if text == command {
			return common + 1
		}
		return common
	}
	best := -1
	l.steps(func(step []part) bool {
		if len(step) != parts || line < int(step[0].Pos().Line()) || line > int(step[len(step)-1].End().Line()) {
			return false
		}
		score := similarity(slices.MaxFunc(step, func(a, b part) int { return similarity(a) - similarity(b) }))
		if score > best {
			found, best = step, score
		} else if score == best {
			found = nil
		}
		return false
	})
	return found
}
