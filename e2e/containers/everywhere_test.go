package containers

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/everywhere"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// column is a target, for a user who has only one launcher. That of containerd is root.
type column struct {
	name, launcher string
	setUp          string // commands that define run_on_target
}

const (
	onLaptop = `run_on_target() { agent job run -local "$@"; }`
	// onHost completes the user's PATH, except for other launchers: tasks on a host have no other directories.
	onHost = `WORK=~/system; mkdir -p $WORK/bin; ln -s /usr/bin/* $WORK/bin; rm -f $WORK/bin/{apptainer,crun,docker,podman,runc}
		run_on_target() { agent job run -on ssh:local "$@"; }`
	// startCluster gives each script an agent of its own.
	startCluster = `printf 'data_dir = "%s"\nserver { enabled = true }\nclient {\nenabled = true\ndrivers = %s\n%s\n}\n' \
			~/data '["exec", "wasm", "containerd"]' "$BUCKET_BLOCK" > ../agent.hcl
		export SHEAF_ADDR=http://127.0.0.1:7610; user agent start -config ../agent.hcl &> ../agent.log & pid=$!
		trap 'kill $pid; wait' EXIT
		until agent node list 2> /dev/null | grep -q ready; do kill -0 $pid; sleep 0.1; done`
	onCluster = startCluster + `; is_standing=1; run_on_target() { agent job run -upload "$@"; }`
)

func TestEverywhereOnThisMachine(t *testing.T) {
	testColumns(t, column{"root", "containerd", onLaptop}, column{"user", "runc", onLaptop}, column{"docker", "docker", onLaptop})
}

func TestEverywhereElse(t *testing.T) {
	testColumns(t, column{"root's host", "containerd", onHost}, column{"user's host", "runc", onHost},
		column{"host with docker", "docker", onHost}, column{"cluster", "containerd", onCluster})
}

func testColumns(t *testing.T, columns ...column) {
	startRegistry(t)
	for name, image := range everywhere.Images(t) {
		push(t, name, containerdtest.Build(t, image))
	}
	example := everywhere.BuildExample(t)
	for _, c := range columns {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			l, bucket := newLauncher(t, c.launcher), s3test.Start(t, "results")
			env := append(s3test.Env(bucket.URL.String()), "WASM_EXAMPLE="+example, "BUCKET_DIR="+bucket.Dir,
				"BUCKET_BLOCK="+s3test.ClientBlock(t, bucket.URL.String()))
			everywhere.Column{Name: c.name, Registry: registryHost, OnlyImages: l.isEngine(),
				Dir: func(t *testing.T) string { return harness.TempDir(t) + "/project" },
				Run: func(t *testing.T, dir, script string) string { return l.runScript(t, dir, c.setUp+"\n"+script, env...) },
			}.Test(t)
		})
	}
}

// runScript runs a script of bash in a directory, whose parent is the user's home. Only agent runs as the user.
func (l *launcher) runScript(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	home := filepath.Dir(dir)
	check(t, os.MkdirAll(dir, 0o755))
	var stdout, stderr bytes.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), harness.CommandTimeout())
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", `agent() { chown -hR $OWNER . ~/.[a-z]* 2> /dev/null || true; user agent "$@"; }
		chown $OWNER ~`+"\n"+script)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = dir, &stdout, &stderr, time.Second
	cmd.Env = slices.Concat([]string{"HOME=" + home, "TMPDIR=" + home, "WORK=" + dir, "PATH=" + l.dir + ":" + os.Getenv("PATH"),
		"CONTAINERD_ADDRESS=" + home + "/no-containerd", fmt.Sprint("OWNER=", l.uid, ":", l.uid)}, l.env, env)
	if err := cmd.Run(); err != nil {
		t.Errorf("got %v\n%s", err, stderr.String())
	}
	return stdout.String()
}

// TestSecretIsInNoFile searches the home, the scratch space, containerd's files and those in memory, while a task has the secret, and
// after kill -9.
func TestSecretIsInNoFile(t *testing.T) {
	startRegistry(t)
	push(t, "box", containerdtest.Build(t, box(t, "public")))
	const job = `job "load" {
		reuse = true
		task "t" {
			driver = "containerd"
			config {
				image      = "%s/box"
				entrypoint = ["sh", "-c", "echo $PASSWORD; echo $PASSWORD >&2; exec sleep $0", "%d"]
			}
			secret "password" { env = "PASSWORD" }
			secret "key" { file = "/secrets/key" }
		}
	}`
	for i, name := range []string{"containerd", "runc"} {
		l := newLauncher(t, name)
		for j, target := range []string{"-local", "-on ssh:local"} {
			dir, seconds := harness.TempDir(t)+"/project", 7_000_000+10*i+j
			harness.WriteFile(t, dir+"/job.hcl", fmt.Sprintf(job, registryHost, seconds))
			got := l.runScript(t, dir, `value=$(cat /proc/sys/kernel/random/uuid); task="^sleep $SECONDS_OF_TASK"
				search() { grep -rlF -D skip -f <(echo $value) ~ $PLACES /dev/shm/sheaf* /run/sheaf* 2> /dev/null || echo nowhere; }
				chown -R $OWNER ~; printf $value | user agent job run `+target+` -secret password=- \
					-secret key=/proc/sys/kernel/random/boot_id job.hcl -o result &> ~/log &
				until pgrep -f "$task" > /dev/null; do kill -0 $!; sleep 0.1; done
				grep -caF $value /proc/$(pgrep -f "$task")/environ; search | sort -u
				kill -9 $!; while pgrep -f "$task" > /dev/null; do sleep 0.1; done; search | sort -u
				while grep -rqsF -f /proc/sys/kernel/random/boot_id /dev/shm/sheaf-secrets-*/load-* /run/sheaf-secrets-*/load-*
				do sleep 0.1; done`,
				fmt.Sprint("SECONDS_OF_TASK=", seconds), "PLACES="+filepath.Dir(harness.Containerd.Address))
			if want := "1\nnowhere\nnowhere\n"; got != want {
				t.Errorf("%s with %s: got %q, want %q", target, name, got, want)
			}
		}
	}
}
