package shellscript

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

var (
	// earlyReader matches a command that may exit before the end of its input, so that SIGPIPE kills the one before it.
	earlyReader = regexp.MustCompile(`^(\S*/)?((head|cmp|read)\b|sed .*(\d|[/;{]) ?[qQ]\b|[gm]?awk .*\bexit\b|` +
		`(z?[ef]?grep|rg)( .*)? (-\w*[qmlL]|--(quiet|silent|max-count|files-with)))`)
	// answering matches a command whose exit code 1 is an answer, not a failure.
	answering = regexp.MustCompile(`^(\S*/)?(z?[ef]?grep|rg|diff|cmp)\b`)
)

// PipefailWarning returns a warning if pipefail may reverse a test in a script, or in an exported function that it calls. Otherwise it
// returns "". A pipeline whose status is not tested fails its task, which needs no warning.
func PipefailWarning(script string, getenv func(name string) string) string {
	scripts, seen := []string{script}, map[string]bool{}
	for i := 0; i < len(scripts); i++ {
		text := scripts[i]
		file, err := Parse(text)
		if err != nil || strings.Contains(text, "+o pipefail") { // the shell reports the former
			return ""
		}
		for n := range syntax.Preorder(file) {
			for _, test := range testedBy(n) {
				if stage := misleadingStage(text, test); stage != "" {
					return fmt.Sprintf("with pipefail, the test of the pipeline with %.40q can be false although its last command "+
						"succeeds, as when that stops reading a large input\n"+
						"to test only the last command, begin the script or function with set +o pipefail;", stage)
				}
			}
			if call, ok := n.(*syntax.CallExpr); ok && len(call.Args) > 0 && !seen[call.Args[0].Lit()] {
				name := call.Args[0].Lit()
				seen[name] = true
				if getenv("BASH_FUNC_"+name+"%%") != "" {
					scripts = append(scripts, name+getenv("BASH_FUNC_"+name+"%%"))
				}
			}
		}
	}
	return ""
}

// testedBy returns the statements whose status a node uses to choose what runs.
func testedBy(n syntax.Node) []*syntax.Stmt {
	switch n := n.(type) {
	case *syntax.IfClause:
		return n.Cond
	case *syntax.WhileClause:
		return n.Cond
	case *syntax.Stmt:
		if n.Negated {
			return []*syntax.Stmt{n}
		}
	case *syntax.BinaryCmd:
		if call, ok := n.Y.Cmd.(*syntax.CallExpr); n.Op == syntax.OrStmt && isPipeline(n.X) && ok && len(call.Args) > 0 &&
			slices.Contains([]string{"true", ":", "exit"}, call.Args[0].Lit()) {
			return nil // the status changes no output, or fails the task
		}
		if n.Op == syntax.OrStmt || n.Op == syntax.AndStmt {
			return []*syntax.Stmt{n.X}
		}
	}
	return nil
}

func isPipeline(stmt *syntax.Stmt) bool {
	cmd, ok := stmt.Cmd.(*syntax.BinaryCmd)
	return ok && (cmd.Op == syntax.Pipe || cmd.Op == syntax.PipeAll)
}

// misleadingStage returns a command by which a pipeline within a statement may fail although nothing is wrong, or "".
func misleadingStage(text string, stmt *syntax.Stmt) string {
	source := func(s *syntax.Stmt) string { return text[s.Cmd.Pos().Offset():s.Cmd.End().Offset()] }
	for n := range syntax.Preorder(stmt) {
		s, ok := n.(*syntax.Stmt)
		if !ok || !isPipeline(s) {
			continue
		}
		pipe := s.Cmd.(*syntax.BinaryCmd)
		writer := pipe.X
		if isPipeline(writer) {
			writer = writer.Cmd.(*syntax.BinaryCmd).Y
		}
		if writer.Cmd == nil || pipe.Y.Cmd == nil { // only redirections
			continue
		}
		if from := source(writer); answering.MatchString(from) {
			return from
		} else if to := source(pipe.Y); earlyReader.MatchString(to) && !strings.HasPrefix(from, "echo ") {
			return to
		}
	}
	return ""
}
