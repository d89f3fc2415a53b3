package shellscript

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestFailuresInSubstitutionsAreRecorded(t *testing.T) {
	for _, c := range []struct {
		script     string
		code, line int // 0 if nothing is recorded
		needsBash  bool
	}{
		{script: `echo "$(false)"`, code: 1, line: 1},
		{script: "echo a\necho `sh -c 'exit 3'`", code: 3, line: 2},
		{script: "x=$(\nfalse\necho a\n)", code: 1, line: 2},
		{script: `for i in $(cat none); do :; done`, code: 1, line: 1},
		{script: `export x=$(echo "$(false)")`, code: 1, line: 1},
		{script: `mkdir d; cd d; echo "$(false)"`, code: 1, line: 1},
		{script: `echo "$(grep x none)"`, code: 2, line: 1},
		{script: `echo "$(true && false)"`, code: 1, line: 1},
		{script: `set +e; set -e; echo "$(false)"`, code: 1, line: 1},
		{script: `echo "$(false | wc -l)"`, code: 1, line: 1, needsBash: true},
		{script: `cat <(false)`, code: 1, line: 1, needsBash: true},
		{script: `echo a > >(cat; false)`, code: 1, line: 1, needsBash: true},

		{script: `echo "$(echo a)" $((1 + 2))`},
		{script: `echo "$(false || true)"`},
		{script: `echo "$(false && echo a)"`},
		{script: `echo "$(if false; then echo a; fi)"`},
		{script: `echo "$(! true)"`},
		{script: `echo "$(false; echo $?)"`},
		{script: `echo "$(grep -c x /dev/null)"`},
		{script: `echo "$(cat none 2>/dev/null)" "$(cat none 2>&1)"`},
		{script: `echo "$(yes | head -n 1)"`, needsBash: true},
		{script: `set +e; echo "$(false)"`},
		{script: `if x=$(false); then :; fi`},
		{script: `x=$(false) || x=a`},
		{script: "echo \"$(cat <<E\na\nE\n)\""},
	} {
		l, want := NewLaunch(StrictMode+c.script, Place{MayLackBash: true}), ""
		if c.code != 0 {
			want = fmt.Sprintf("exit code %d in a substitution at line %d of shell\n", c.code, c.line)
		}
		scripts := map[string]string{"bash": l.Bash()}
		if !c.needsBash {
			scripts["sh"] = l.posixPrefix() + l.helper + l.body
		}
		for shell, script := range scripts {
			cmd := exec.CommandContext(t.Context(), shell, "-c", script)
			cmd.Dir = t.TempDir()
			out, err := cmd.CombinedOutput()
			got, _ := os.ReadFile(filepath.Join(cmd.Dir, FailureFile))
			if string(got) != want || want == "" && err != nil {
				t.Errorf("%q in %s: got the record %q (%v, %q), want %q", c.script, shell, got, err, out, want)
			}
		}
	}
}

func TestDependsOnChecks(t *testing.T) {
	for script, want := range map[string]bool{
		`echo "$(cat a)"`: true, "find texts": true, "tar cf out/a.tar ./texts": true,
		"wc texts/*": false, `x=$(cat a)`: false, "echo $((1 + 2))": false,
	} {
		if got := DependsOnChecks(StrictMode+script, []string{"texts"}); got != want {
			t.Errorf("%q: got %t, want %t", script, got, want)
		}
	}
}
