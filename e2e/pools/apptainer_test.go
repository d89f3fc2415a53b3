//go:build apptainer

package pools

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/slurmtest"
)

func TestApptainerLocal(t *testing.T) {
	u := newImageUser(t, nobody)
	u.checkFiles()
	u.want("3\n", "-pipe", "lines", "--", "wc", "-l")
	u.want("hidden\n", "--", "sh", "-c", `test -e "$0" || echo hidden`, filepath.Join(u.home, "image.tar"))
	if got, err := u.run("--", "nope"); err == nil || !strings.Contains(got, `"nope" in the image`) {
		t.Errorf("got %v and %q, want an error about the command", err, got)
	}
	// Items behind a link that leaves the directory, and outputs outside it.
	elsewhere := newHome(t, nobody, map[string]string{"data/x.txt": "far"})
	if err := os.Symlink(filepath.Join(elsewhere, "data"), filepath.Join(u.home, "work", "link")); err != nil {
		t.Fatal(err)
	}
	u.want("", "link/*.txt", "-checkpoint", "-o", filepath.Join(elsewhere, "out"), "--",
		"sh", "-c", `touch "$SHEAF_CHECKPOINT_DIR/x" && cat "$0" >"$1"`, "{}", "{out}")
	if got := harness.ReadFile(t, elsewhere, "out", "x.txt"); got != "far" {
		t.Errorf("got %q, want far", got)
	}
	if images, _ := filepath.Glob(filepath.Join(u.home, ".cache/sheaf/images/*/root")); len(images) != 1 {
		t.Errorf("got images %v, want one", images)
	}
}

func TestApptainerWorker(t *testing.T) {
	const script = `exec 3>"$SHEAF_WORKER_OUT"; echo '{"ready":1}' >&3
while read -r request; do
  echo served; echo "{$(echo "$request" | grep -o '"id":[^,]*'),\"exit_code\":0}" >&3
done <"$SHEAF_WORKER_IN"`
	newImageUser(t, nobody).want("served\nserved\n", "-worker", "in/*.txt", "--", "sh", "-c", script)
}

func TestApptainerOnTransientClient(t *testing.T) {
	s := startSite(t)
	harness.Join(t, s.agent.JoinToken("hpc"))
	u := newImageUser(t, nobody, s.agent.Env()...)
	u.checkFiles("-on", "cluster")
	u.want("3\n", "-on", "cluster", "-pipe", "lines", "--", "wc", "-l")
	newImageUser(t, nobody, s.agent.Env()...).checkFiles("-on", "cluster", "-shared-fs")
}

func TestApptainerOnOldKernel(t *testing.T) {
	u := newImageUser(t, nobody)
	u.wrap = func(cmd *exec.Cmd, uid int) { onOldKernel(t, cmd, uid) }
	u.checkFiles()
}

func TestApptainerOnSSH(t *testing.T) {
	u := newImageUser(t, nobody)
	u.checkFiles("-on", "ssh:local")
	u.want("3\n", "-on", "ssh:local", "-pipe", "lines", "--", "wc", "-l")
}

func TestApptainerOnSlurm(t *testing.T) {
	slurm := slurmtest.StartIsolated(t, 1, 2)
	u := newImageUser(t, nobody, slurm.Env)
	u.wrap = slurm.Enter
	u.checkFiles("-on", "slurm", "-nodes", "1")
	u.want("3\n", "-on", "slurm", "-nodes", "1", "-pipe", "lines", "--", "wc", "-l")
}

// want runs a command that must succeed, and whose output must contain a string.
func (u *imageUser) want(output string, args ...string) {
	u.t.Helper()
	if got, err := u.run(args...); err != nil || !strings.Contains(got, output) {
		u.t.Fatalf("%v: got %v and\n%s\nwant %q", args, err, got, output)
	}
}

func TestApptainerWritableRoot(t *testing.T) {
	u := newImageUser(t, nobody)
	got, err := u.run("-writable-root", "-j1", "-sweep", "x=1,2", "--", "sh", "-c", "rm /bin/marker && touch /run/a /new && echo $0", "{x}")
	if want := "1\n2\n"; err != nil || got != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
