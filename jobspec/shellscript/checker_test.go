package shellscript

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Programs of the scripts. rows fails as Python does at a closed pipe, and crash fails after all of its output.
var programs = map[string]string{
	"rows":  `seq 200000 2>/dev/null || { echo BrokenPipeError >&2; exit 1; }`,
	"crash": `echo 7; exit ${1:-3}`,
	"usage": `echo "version 2" >&2; exit 1`,
	"later": `echo 7; exec tail -f /dev/null`,
}

// scriptCase is a script that prints out, or else fails with a cause and a hint.
type scriptCase struct {
	script, out, cause, hint string
	// needsBash is set if sh gives another result, or cannot name the step.
	needsBash bool
}

var scriptCases = []scriptCase{
	// A match is true, also if grep leaves early.
	{script: `if seq 200000 | grep -q 7; then echo yes; else echo no; fi`, out: "yes"},
	{script: `if rows | cat | grep -qx 7; then echo yes; else echo no; fi`, out: "yes"},
	{script: `if ! rows | grep -q 7; then echo no; else echo yes; fi`, out: "yes"},
	{script: `rows | grep -m1 7 && echo yes`, out: "7 yes"},
	{script: `rows | LC_ALL=C grep -q 7 || echo no; echo end`, out: "end"},
	{script: `until rows | grep -q 7; do echo no; break; done; echo end`, out: "end"},
	{script: `if { rows | grep -q 7; }; then echo yes; fi`, out: "yes"},
	{script: `has() { rows | grep -q "$1"; }; found() { has 7; }; if found; then echo yes; else echo no; fi`, out: "yes"},
	{script: `if x=$(rows | grep -m1 7); then echo $x; fi`, out: "7"},
	{script: `echo $(rows | grep -q 7 && echo yes)`, out: "yes"},
	{script: `rows | grep -q 7; echo $?`, out: "0"},
	{script: "if cat - /dev/zero <<E | grep -aq 7; then echo yes; fi\n7\nE", out: "yes"},
	{script: `if later | grep -q 7; then echo yes; fi`, out: "yes", needsBash: true},
	{script: `f() { if rows | grep -q 7; then echo yes; fi; }; export -f f; bash -c f`, out: "yes", needsBash: true},
	{script: `f() { if echo 7 | grep -q 7; then echo yes; fi; }; bash -c "$(declare -f f); f"`, out: "yes", needsBash: true},
	{script: `f() { if echo 7 | grep -q 7; then echo yes; fi; }; declare -x -f f; bash -c f`, out: "yes", needsBash: true},
	{script: `echo a > a; echo c > b; if diff a b | grep -q c; then echo yes; else echo no; fi`, out: "yes"},
	{script: `if usage 2>&1 | grep -q version; then echo yes; else echo no; fi`, out: "yes"},
	// Other failures in a condition count.
	{script: `if diff none other 2> e | grep -vq c; then echo yes; else echo no; fi`, out: "no"},
	{script: `crash 2>&1 | grep -v x > out || echo failed $?`, out: "failed 3"},
	{script: `n=$(crash 2>/dev/null | grep -c x) || echo failed`, out: "failed"},
	{script: `n=$(crash 2>/dev/null | grep -c x); echo BAD`,
		cause: "exit code 3 in a substitution, in `crash 2>/dev/null | grep -c x`", hint: substitutionHint},
	{script: `n=$(grep -c x 2>/dev/null < none); echo BAD`,
		cause: "exit code 1 in a substitution, in `grep -c x 2>/dev/null < none`", hint: substitutionHint, needsBash: true},
	{script: `x=$(sh -c 'echo a; sleep 2.5; exit 3' | head -n 1) || echo failed $?`, out: "failed 3", needsBash: true},
	{script: `if rows | grep -q x; then echo yes; else echo no; fi`, out: "no"},
	{script: `crash | grep -v x > out || echo failed $?`, out: "failed 3"},
	{script: `crash 215 | grep -v x > out || echo failed $?`, out: "failed 215", needsBash: true},
	{script: `if crash 215 | cat | grep -q 7; then echo yes; else echo no; fi`, out: "no", needsBash: true},
	{script: `echo x > b; if rows | cmp -s - b; then echo same; else echo differ; fi`, out: "differ"},
	{script: `seq 200000 > b; if rows | cmp -s - b; then echo same; fi`, out: "same"},
	{script: `crash | grep -q x || echo ${PIPESTATUS[@]}`, out: "3 1", needsBash: true},
	// Another reader that cuts its writer off chooses no branch.
	{script: `if rows | head -n 1 > t; then echo yes; else echo no; fi`,
		cause: "exit code 1 in a condition, in `rows | head -n 1 > t`", hint: pipeHint, needsBash: true},
	{script: `seq 200000 | head -n 9 | grep -q 7 && echo yes; echo end`,
		cause: "exit code 141 in a condition, in `seq 200000 | head -n 9 | grep -q 7`", hint: pipeHint, needsBash: true},
	{script: `if { rows || true; } | head -n 1; then echo yes; fi`, out: "1 yes"},
	{script: `if rows | head -n 1 || true; then echo yes; fi`, out: "1 yes"},
	{script: `set +o pipefail; if rows | head -n 1; then echo yes; fi`, out: "1 yes"},
	{script: `rows | head -n 1 || echo cut`, out: "1 cut"},
	// Outside conditions a closed pipe is a failure.
	{script: `seq 200000 | tee out | head -n 1 > t`,
		cause: "exit code 141, in `seq 200000 | tee out | head -n 1 > t`", hint: pipeHint, needsBash: true},
	{script: `rows | grep -q 7; echo end`, cause: "exit code 1, in `rows | grep -q 7`", hint: pipeHint, needsBash: true},

	// Only a step whose status the next one reads first is excused.
	{script: `crash > t; rc=$?; echo $rc`, out: "3"},
	{script: `crash > t; if [ $? = 3 ]; then echo three; fi`, out: "three"},
	{script: `true && crash > t; case $? in 3) echo three; esac`, out: "three"},
	{script: `if true; then crash > t; fi; echo $?`, out: "3"},
	{script: `f() { return 4; }; f; echo $?`, out: "4"},
	{script: `g() { false; echo BAD; }; f() { false && echo no; g; echo BAD; }; f; echo $?`, out: "1"},
	{script: "f() { cat <<E\na\nE\nfalse || echo b; }; f; echo $?", out: "a b 0"},
	{script: `(false; echo BAD); echo $?`, out: "1"},
	{script: `set +e; (set -e; false; echo BAD); echo $?`, out: "1"},
	{script: `seq 2 | while read i; do false; echo BAD; done; echo $?`, out: "1"},
	{script: `check() { echo $?; }; crash > t; check`, out: "3"},
	{script: "cat - none <<E\na\nE\necho $?", out: "a 1"},
	{script: `x=$(grep x /dev/null); echo $?`, out: "1"},
	{script: `crash | cat > t; echo ${PIPESTATUS[@]}`, out: "3 0", needsBash: true},
	{script: `true | true; echo ${PIPESTATUS[@]}`, out: "0 0", needsBash: true},
	{script: `set +o pipefail; crash | cat > t; echo ${PIPESTATUS[@]}`, out: "3 0", needsBash: true},
	{script: `crash > t; grep x t || [ $? = 1 ]`, cause: "exit code 3, in `crash > t`", hint: stepHint, needsBash: true},
	{script: `crash > t; cat t # $?`, cause: "exit code 3, in `crash > t`", hint: stepHint, needsBash: true},
	{script: `crash > t; echo $(true) $?`, cause: "exit code 3, in `crash > t`", hint: stepHint, needsBash: true},
	{script: `{ crash > t; true; }; echo $?`, cause: "exit code 3, in `crash > t`", hint: stepHint, needsBash: true},
	{script: `x=$(crash > t; grep x t || [ $? = 1 ])`, cause: "exit code 3 in a substitution, in `crash > t`", hint: substitutionHint},

	// A failed step is named.
	{script: `grep x /dev/null | wc -l > t`, cause: "exit code 1, in `grep x /dev/null | wc -l > t`", hint: stepHint, needsBash: true},
	{script: `crash 0 >t; crash   4 >t; crash 5`, cause: "exit code 4, in `crash 4 >t`", hint: stepHint, needsBash: true},
	{script: "true\nfor i in 1; do\n  crash |\n    cat > t\ndone", cause: "exit code 3 at line 4, in `crash | cat > t`", hint: stepHint,
		needsBash: true},
	{script: `. /dev/null; crash > t; cat t`, cause: "exit code 3, in `crash > t`", hint: stepHint, needsBash: true},
	{script: `x=$(crash); echo $x`, cause: "exit code 3, in `x=$(crash)`", hint: stepHint, needsBash: true},
	{script: `crash > t`, cause: "exit code 3"},
	{script: `true; exit 3`, cause: "exit code 3"},

	// A failure in a substitution fails the task.
	{script: `: "$(false)"`, cause: "exit code 1 in a substitution, in `false`", hint: substitutionHint},
	{script: "true\n: `sh -c 'exit 3'`", cause: "exit code 3 in a substitution at line 2, in `sh -c 'exit 3'`", hint: substitutionHint},
	{script: "x=$(\nfalse\necho a\n)", cause: "exit code 1 in a substitution at line 2, in `false`", hint: substitutionHint},
	{script: `for i in $(cat none); do :; done`, cause: "exit code 1 in a substitution, in `cat none`", hint: substitutionHint},
	{script: `export x=$(echo "$(false)")`, cause: "exit code 1 in a substitution, in `false`", hint: substitutionHint},
	{script: `mkdir d; cd d; : "$(true && false)"`, cause: "exit code 1 in a substitution, in `false`", hint: substitutionHint},
	{script: `: "$(grep x none)"`, cause: "exit code 2 in a substitution, in `grep x none`", hint: substitutionHint},
	{script: `: "$(diff none none)"`, cause: "exit code 2 in a substitution, in `diff none none`", hint: substitutionHint, needsBash: true},
	{script: `set +e; set -e; : "$(false)"`, cause: "exit code 1 in a substitution, in `false`", hint: substitutionHint},
	{script: `: $(cat none | head -n 1)`, cause: "exit code 1 in a substitution, in `cat none | head -n 1`", hint: substitutionHint},
	{script: `: $(crash | head -n 1)`, cause: "exit code 3 in a substitution, in `crash | head -n 1`", hint: substitutionHint},
	{script: `seq 200000 > a; : $(cat a none | sort | head -n 1)`,
		cause: "exit code 1 in a substitution, in `cat a none | sort | head -n 1`", hint: substitutionHint},
	{script: `cat <(false)`, cause: "exit code 1 in a substitution, in `false`", hint: substitutionHint, needsBash: true},
	{script: `x=$(usage 2>&1 | cat); echo $x`, cause: "exit code 1, in `x=$(usage 2>&1 | cat)`", hint: stepHint, needsBash: true},
	// These are no failures there.
	{script: `echo "$(echo a)" $((1 + 2))`, out: "a 3"},
	{script: `echo "$(false || true)$(false && echo a)$(if false; then echo a; fi)$(! true)b"`, out: "b"},
	{script: `echo "$(false; echo $?)"`, out: "1"},
	{script: `n=$(grep -c x /dev/null); echo $n "$(grep -c x /dev/null)"`, out: "0 0"},
	{script: `echo a > a; x=$(cmp -s a /dev/null); echo "$(diff a /dev/null | wc -l)" | grep -c .`, out: "1"},
	{script: `echo "$(cat none 2>/dev/null)" "$(usage 2>&1)"`, out: "version 2"},
	{script: `echo $(usage |& cut -c 9)`, out: "2", needsBash: true},
	{script: `x=$(yes | head -n 1); echo $x $(rows | head -n 1) $(rows | cat | head -n 1)`, out: "y 1 1"},
	{script: `head -n 1 <(rows)`, out: "1", needsBash: true},
	{script: `set +e; echo "$(false)a"`, out: "a"},
	{script: `if x=$(false); then :; fi; x=$(grep x /dev/null) || x=a; echo $x`, out: "a"},
	{script: "echo \"$(cat <<E\na\nE\n)\"", out: "a"},
}

// TestScripts runs one table as the shell of a jobspec, as a quoted command, as one of a list, and in an image without bash.
func TestScripts(t *testing.T) {
	bin := t.TempDir()
	for name, text := range programs {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+text+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	var wg sync.WaitGroup
	for part := range slices.Chunk(scriptCases, 12) { // some of them wait
		wg.Go(func() { checkScripts(t, part) })
	}
	wg.Wait()
}

func checkScripts(t *testing.T, cases []scriptCase) {
	for _, c := range cases {
		shell, command := NewLaunch(StrictMode+c.script, Place{NeedsSignals: true}), NewCommand(c.script, Place{NeedsSignals: true})
		c.check(t, "shell", shell, "bash", "-c", shell.Bash(), "sheaf-shell")
		c.check(t, "command", command, "bash", "-o", "pipefail", "-ec", command.Definitions()+command.Command())
		c.check(t, "list", command, "bash", "-o", "pipefail", "-ec", Definitions(true)+command.Command())
		if !c.needsBash { // bash stands in for an sh that has pipefail
			c.check(t, "image", shell, "bash", "--posix", "-c", shell.posixPrefix()+shell.body, "sheaf-shell")
		}
		if !c.needsBash && !hasPipeline(shell.file) {
			c.check(t, "sh", shell, "sh", "-c", shell.posixPrefix()+shell.body, "sheaf-shell")
		}
	}
}

func (c scriptCase) check(t *testing.T, way string, l *Launch, argv ...string) {
	t.Helper()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.Dir = &stdout, &stderr, t.TempDir()
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Error(err)
		return
	}
	var got Failure
	record, err := os.ReadFile(filepath.Join(cmd.Dir, FailureFile))
	if code := cmd.ProcessState.ExitCode(); code != 0 {
		got = l.Explain(fmt.Sprint("exit code ", code), code, stderr.String())
	} else if err == nil {
		got = l.Explain("", 0, string(record))
	}
	out, cause := strings.Join(strings.Fields(stdout.String()), " "), strings.Replace(got.Cause, " of shell", "", 1)
	if out != c.out || cause != c.cause || got.Hint != c.hint || strings.Contains(got.Stderr, "sheaf-shell") {
		t.Errorf("%s %q: got the output %q, the cause %q and the hint %q after %q; want %q, %q and %q", way, c.script, out, cause, got.Hint,
			stderr.String(), c.out, c.cause, c.hint)
	}
}

func TestUnsetVariableHasARemedy(t *testing.T) {
	l := NewLaunch(StrictMode+"echo $missing", Place{})
	_, stderr, code := runShell(t, "bash", "-c", l.Bash(), "sheaf-shell")
	if got := l.Explain("", code, stderr).Hint; !strings.Contains(got, "$${missing:-}") {
		t.Errorf("got the hint %q after %q, want one with $${missing:-}", got, stderr)
	}
}

func TestDependsOnChecks(t *testing.T) {
	for script, want := range map[string]bool{
		`echo "$(cat a)"`: true, "find texts": true, "tar cf out/a.tar ./texts": true,
		"wc texts/*": false, `x=$(cat a)`: false, "echo $((1 + 2))": false, `x=$(grep -c a b)`: false, "a | grep -q b && c": false,
	} {
		if got := DependsOnChecks(StrictMode+script, []string{"texts"}); got != want {
			t.Errorf("%q: got %t, want %t", script, got, want)
		}
	}
}
