package command

import (
	"bytes"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestBashCompletionWithoutPackage runs the script in a shell without the package bash-completion.
func TestBashCompletionWithoutPackage(t *testing.T) {
	script, _, err := execute(t, "completion", "bash")
	if err != nil {
		t.Fatal(err)
	}
	file := writeFile(t, filepath.Join(t.TempDir(), "completion"), script)
	for typed, want := range map[string]string{
		`agent job ru`:             "__complete job ru|run\n",
		`agent job run -env A = b`: "__complete job run -env A=b|\n",
	} {
		// The function stands in for the program and prints its arguments to stderr. Readline splits words at =.
		cmd := exec.Command("bash", "--norc", "-c", `
			agent() { printf '%s|' "$*" >&3; printf 'run\tRun a job\n:4\n'; }
			source "$1"
			COMP_WORDS=($2) COMP_CWORD=$((${#COMP_WORDS[@]} - 1)) COMP_TYPE=9
			compopt() { :; }
			exec 3>&1
			__start_agent
			printf '%s\n' "${COMPREPLY[@]}"`, "bash", file, typed)
		out, err := cmd.CombinedOutput()
		if err != nil || string(out) != want {
			t.Errorf("%s: got %q, %v, want %q", typed, out, err, want)
		}
	}
}

// TestCompletionKeepsDashes: the documentation writes flags with one dash, but two work as well.
func TestCompletionKeepsDashes(t *testing.T) {
	for typed, want := range map[string]string{"-inp": "-input\tSOURCE:MOUNT, ", "--inp": "--input\tSOURCE:MOUNT, ", "-": "-address\t"} {
		args := []string{"__complete", "job", "run", typed}
		var out bytes.Buffer
		root, _ := newRoot(nil, &out, io.Discard, args...)
		if err := root.Execute(); err != nil || !strings.Contains("\n"+out.String(), "\n"+want) {
			t.Errorf("%s: got %s, %v, want %q", typed, out.String(), err, want)
		}
	}
}
