package shellscript

import (
	"bytes"
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

func runShell(t *testing.T, program string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var out, errs bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr, cmd.Dir = &out, &errs, t.TempDir()
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

// TestLaunchOnlyAddsTheLine compares with the stored script. A line of 0 is unknown, which is better than a wrong one.
func TestLaunchOnlyAddsTheLine(t *testing.T) {
	for script, want := range map[string]int{
		"echo a\nfalse\necho b":                                          2,
		"echo a\n\ngrep x /dev/null":                                     3,
		"echo a\ngrep x /dev/null > out":                                 2,
		"f() {\n  false\n}\nf\necho b":                                   2,
		"for i in 1; do\n  false | cat\ndone\necho b":                    2,
		"x=$(true; echo a)\ny=$(false)\necho b":                          2,
		"echo a\n[ -e none ] && echo b":                                  2,
		"printf partial >&2\nfalse\necho b":                              2,
		"set -x\nfalse\necho b":                                          2,
		"cat <(false)\nset +e\nfalse\necho $?":                           0,
		"set +e\nfalse\nexit $?":                                         0,
		"[ -e none ] || exit 3\necho b":                                  0,
		"{ false; } 2> /dev/null\necho b":                                0,
		"echo $unset\necho b":                                            0,
		"trap 'echo trapped' ERR\nf() { false; }\nf\n: b":                0,
		"f() { exit $?; }\nset +e\n(exit 3)\nf":                          0,
		"f() {\n  false\n}\nf":                                           2,
		"trap 'echo bye >&2' EXIT\nfalse\necho b":                        2,
		"trap 'exit 0' EXIT\n{ false; } 2>&1\necho b":                    0,
		"trap 'echo trapped' err\nf() { :; }\nx=$(false; true)\necho $x": 0,
		"eval \"trap 'exit 0' E\"RR\ngrep x /dev/null":                   0,
		"exec 2>&-\n(exit 3)\necho b":                                    0,
		"echo a\nwhile read x; do :; done < none\necho b":                0,
		"false; echo b":                                                  0,
		"echo (\necho b":                                                 0,
	} {
		l := NewLaunch(StrictMode+script, Place{NeedsSignals: true})
		wantOut, wantErr, wantCode := runShell(t, "bash", "-c", StrictMode+script, "sheaf-shell")
		stdout, stderr, code := runShell(t, "bash", "-c", l.Bash(), "sheaf-shell")
		line, rest := 0, WithoutReports(stderr)
		if code != 0 {
			f := l.Explain("", code, stderr)
			_, _ = fmt.Sscanf(f.Cause, " at line %d", &line)
			rest = f.Stderr
		}
		if stdout != wantOut || code != wantCode || strings.TrimSpace(rest) != strings.TrimSpace(wantErr) || line != want {
			t.Errorf("%q: got %q, %q, code %d and line %d; want %q, %q, %d and %d", script, stdout, rest, code, line, wantOut, wantErr,
				wantCode, want)
		}
	}
}

// TestErrorOfBashInCommand: bash exits without the trap, so the last line got the blame.
func TestErrorOfBashInCommand(t *testing.T) {
	for script, want := range map[string]string{": ${none:?}\ncat /dev/null": "", "true\ncat none": " at line 2"} {
		l := NewCommand(script, Place{NeedsSignals: true})
		_, stderr, code := runShell(t, "bash", "-ec", l.Definitions()+l.Command())
		if got := l.Explain("", code, stderr).Cause; got != want {
			t.Errorf("%q: got %q after %q, want %q", script, got, stderr, want)
		}
	}
}

// TestLastProgramReplacesTheShell: only then does it get time to save a checkpoint.
func TestLastProgramReplacesTheShell(t *testing.T) {
	for _, last := range []string{"", ` "$_out"`, " # $? is the result", " $?"} {
		l := NewLaunch(StrictMode+"_out=; echo $$\nsh -c 'echo $$'"+last+"\n", Place{NeedsSignals: true})
		stdout, _, _ := runShell(t, "bash", "-c", l.Bash())
		if pids := strings.Fields(stdout); len(pids) != 2 || pids[0] != pids[1] {
			t.Errorf("%q: got the processes %q, want one", last, pids)
		}
	}
}

func TestScriptsThatNeedBash(t *testing.T) {
	for script, want := range map[string]string{
		`x=$(cat a | wc -l); [ "$x" = 1 ] && echo "{a,b}" ${x%.*} ${RANDOM:-1}; export A=1; f() { local a; }`: "",

		"true\nif [[ -e a ]]; then :; fi": "[[ ]] in line 2",
		"echo a &> log":                   "&> in line 1",
		"for i in {1..3}; do :; done":     "a list in braces in line 1",
		`printf $'\t'`:                    "$'…' in line 1",
		"[ a == b ]":                      "== instead of = in line 1",
		"source a":                        "source in line 1",
		"a=(1 2)":                         "arrays in line 1",
		"echo $RANDOM":                    "$RANDOM in line 1",
	} {
		l := NewLaunch(StrictMode+script, Place{NeedsSignals: true})
		if l.bashism() != want {
			t.Errorf("%q: got %q, want %q", script, l.bashism(), want)
		}
		if want == "" {
			continue
		}
		if _, stderr, code := runShell(t, "sh", "-c", l.posixPrefix()+l.body); code != 2 || !strings.Contains(stderr, "bash for "+want) {
			t.Errorf("%q: got code %d and %q from sh, want 2 and the reason", script, code, stderr)
		}
	}
}

func TestDeepScriptsAreRejected(t *testing.T) {
	if _, err := Parse(strings.Repeat("if ", 300_000)); err == nil || !strings.Contains(err.Error(), "too deeply") {
		t.Errorf("got %v, want an error about the depth", err)
	}
}

// FuzzLaunch: the lines of a script keep their numbers, and one that had no syntax error has none.
func FuzzLaunch(f *testing.F) {
	f.Add("echo a\ncat <<E\nx\nE\ntrue && python x.py\n")
	for _, c := range scriptCases {
		f.Add(c.script)
	}
	f.Fuzz(func(t *testing.T, script string) {
		l := NewLaunch(StrictMode+script, Place{NeedsSignals: true})
		_, before := Parse(script)
		_, after := Parse(l.body)
		if strings.Count(l.Bash(), "\n") != strings.Count(script, "\n") || before == nil && after != nil {
			t.Errorf("got %q and %v", l.Bash(), after)
		}
		l.AnyShell("name")
		l.Explain("", 1, "sheaf-shell: line 1: the script stops here, after 1 from "+script)
	})
}
