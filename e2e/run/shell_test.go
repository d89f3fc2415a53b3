package run

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/harness"
)

func TestMain(m *testing.M) {
	harness.Suite{Tools: []string{"bash", "script", "strace", "bindfs", "mkfs.ext4"}}.Main(m)
}

// nobody is the user and group of the commands, if the tests run as root.
const nobody = 65534

// prelude precedes each script. It creates five files below in/, each of which contains its number in the order of their names.
const prelude = `
set -u
mkdir -p home tmp work/in/sub; export HOME=$PWD/home TMPDIR=$PWD/tmp; cd work
names=('in/$(touch hacked).txt' 'in/-n.txt' "in/it's \"a b\".txt" $'in/new\nline.txt' 'in/sub/z.txt')
for i in 0 1 2 3 4; do echo $((i+1)) > "${names[i]}"; done
await() { until eval "$1"; do sleep 0.02; done; }
`

// scenario is a script and what it prints on stdout.
type scenario struct{ name, script, want string }

func runScenarios(t *testing.T, scenarios []scenario) {
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			if got, stderr := shell(t, s.script); got != s.want {
				t.Errorf("%s\ngot\n%s\nwant\n%s\nstderr:\n%s", s.script, got, s.want, stderr)
			}
		})
	}
}

// shell runs a script in a new directory, without root.
func shell(t *testing.T, script string) (stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*harness.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", prelude+script)
	var out, errs strings.Builder
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = harness.TempDir(t), &out, &errs, harness.Timeout
	cmd.Env = []string{"PATH=" + filepath.Dir(harness.Binary) + ":/usr/bin:/bin", "LC_ALL=C", "TERM=xterm"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(cmd.Dir, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	if err := cmd.Run(); cmd.ProcessState.ExitCode() < 0 {
		t.Errorf("got %v, want the script to end", err)
	}
	if _, err := os.Stat(filepath.Join(cmd.Dir, "work/hacked")); err == nil {
		t.Error("got a file name that ran as code, want it to stay data")
	}
	return out.String(), errs.String()
}
