// Package strictshell prepares bash scripts for tests so that no command can fail unnoticed.
//
// The options -e and pipefail are not enough: bash ignores a failure after "!", on the left of "&&" and "||", in a "$(...)" that is an
// argument, and in a background job. So scripts record their failures in files, which [Shell.Check] reads, and syntax that would hide a
// failure is rejected. Scripts have three functions:
//
//	agent ARG...            runs the binary, which must exit with 0, even in a condition
//	checked PROGRAM ARG...  does the same for another program, such as a wrapper of the binary
//	exits CODE COMMAND...   asserts another exit code; for a function, that of each agent or checked command in it
package strictshell

import (
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

//go:embed prelude.sh
var prelude string

// Shell prepares the scripts of one test, and collects their failures.
type Shell struct {
	t           testing.TB
	dir, binary string
}

// New returns a shell in which `agent` runs binary. It records failures in dir, an empty directory that the scripts' users can reach and
// that no task reads. The test fails at its end if Check has not seen all failures.
func New(t testing.TB, dir, binary string) *Shell {
	s := &Shell{t: t, dir: dir, binary: binary}
	t.Cleanup(func() {
		if err := s.Check(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// Script returns the argument of `bash -c` for a script that must run to its end.
func (s *Shell) Script(script string) string {
	s.t.Helper()
	if err := validate(script); err != nil {
		s.t.Fatalf("invalid script %q: %v", script, err)
	}
	return s.header() + `echo "the script did not reach its end" >"$strict_dir/unfinished"; readonly -f agent checked exits` + "\n" +
		script + "\nstrict_end"
}

// Exec is Script for a script whose last command is its only agent command. The agent replaces the shell, so that the test can send it
// signals. The test must check its exit code.
func (s *Shell) Exec(script string) string {
	s.t.Helper()
	if err := errors.Join(validate(script), validateExec(script)); err != nil {
		s.t.Fatalf("invalid script %q: %v", script, err)
	}
	return s.header() + `agent() { exec "$strict_binary" "$@"; }` + "\n" + script
}

// header returns the prelude with a new directory for failures: each script may run as another user.
func (s *Shell) header() string {
	s.t.Helper()
	dir, err := os.MkdirTemp(s.dir, "")
	if err == nil {
		err = os.Chmod(dir, 0o777)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return fmt.Sprintf("strict_dir=%s strict_binary=%s\n%s", quote(dir), quote(s.binary), prelude)
}

func quote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// Check returns the failures that scripts have recorded, and removes the records. Call it after a script has exited.
func (s *Shell) Check() error {
	paths, err := filepath.Glob(filepath.Join(s.dir, "*", "*"))
	errs := []error{err}
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if len(content) > 0 {
			errs = append(errs, errors.New(strings.TrimSpace(string(content))))
		}
		errs = append(errs, err, os.Remove(path))
	}
	return errors.Join(errs...)
}

// These expressions are no parser. They catch the usual ways to lose a failure of a program other than the agent.
var (
	quoted      = regexp.MustCompile(`(?s)'[^']*'|"(\\.|[^"\\])*"|\\.`)
	condition   = regexp.MustCompile(`(?s)\[\[ .*? \]\]|\b(if|elif|while|until) .*?[;\n]\s*(then|do)\b`)
	redirection = regexp.MustCompile(`[<>]&|&>`)
	waitForJob  = regexp.MustCompile(`\bwait \$`)
	parentheses = regexp.MustCompile(`\([^()]*\)`)
	agentWord   = regexp.MustCompile(`(^|[;\n])\s*agent `)

	forbidden = []struct {
		pattern *regexp.Regexp
		reason  string
	}{
		{regexp.MustCompile(`(^|[;&|({\n]|\b(do|then|else))\s*! `), `"!" asserts nothing: use exits`},
		{regexp.MustCompile(`&&|\|\|`), `"&&" and "||" hide a failure on their left: use ";", if or exits`},
		{regexp.MustCompile(`\bwait\s*($|[;)\n])`), `wait without a process ID ignores exit codes: use "wait $!"`},
		{regexp.MustCompile(`\bset \+`), `"set +" turns checks off: use exits`},
		{regexp.MustCompile(`\|\s*(head\b|grep -\w*[qm])`), "a reader that exits early may kill its writer with SIGPIPE: read all input"},
	}
)

// skeleton returns a script without its quoted strings, its conditions and the "&" of its redirections.
func skeleton(script string) string {
	script = quoted.ReplaceAllString(script, "_")
	script = condition.ReplaceAllString(script, "_;")
	return redirection.ReplaceAllString(script, ">")
}

// validate rejects syntax that hides failures.
func validate(script string) error {
	script = skeleton(script)
	for _, f := range forbidden {
		if f.pattern.MatchString(script) {
			return errors.New(f.reason)
		}
	}
	if strings.Count(script, "&") > len(waitForJob.FindAllString(script, -1)) {
		return errors.New(`nothing checks a background job: add "wait $!"`)
	}
	return nil
}

// validateExec rejects a script in which an exec of the agent would skip a command, or would replace only a subshell.
func validateExec(script string) error {
	script = parentheses.ReplaceAllString(skeleton(script), "_")
	match := agentWord.FindStringIndex(script)
	if match == nil || strings.ContainsAny(script[match[1]:], ";&|\n") {
		return errors.New("the last command must be the only agent command")
	}
	return nil
}
