package tasks

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// setupProject is a job whose installer logs its calls, fails on nodes with a broken mirror, and hangs while the file "hang" exists.
type setupProject struct {
	t        *testing.T
	dir, log string // log is writable for all
}

func newSetupProject(t *testing.T) setupProject {
	p := setupProject{t, harness.TempDir(t), harness.TempDir(t)}
	write(t, p.dir+"/version", "1")
	write(t, p.dir+"/install.sh", `#!/bin/sh
cd "$(dirname "$0")"; echo >>`+p.log+`/builds.$PIP_INDEX_URL
[ "$PIP_INDEX_URL" != broken ] || { seq 100000; echo "no such package" >&2; exit 4; }
mkdir "$SHEAF_SETUP_DIR/bin"; echo "V=$(cat version)" >"$SHEAF_SETUP_DIR/sheaf.env"
printf '#!/bin/sh\nVERSION=$V exec "$@"' >"$SHEAF_SETUP_DIR/sheaf.run"; chmod +x "$SHEAF_SETUP_DIR/sheaf.run"
if rm `+p.log+`/hang 2>/dev/null; then echo $$ >`+p.log+`/pid; exec sleep 600; fi
echo 'echo $VERSION; ! touch "$SHEAF_SETUP_DIR/new" 2>/dev/null' >"$SHEAF_SETUP_DIR/bin/tool"; chmod +x "$SHEAF_SETUP_DIR/bin/tool"
`)
	write(t, p.dir+"/job.hcl", `job "j" {
  count = 6
  reuse = true
  retry { attempts = 1 }
  task "t" {
    driver = "exec"
    config { command = "tool" }
    setup {
      command = "./install.sh"
      files   = ["install.sh", "version"]
    }
  }
}`)
	for _, path := range []string{p.dir + "/install.sh", p.log} {
		if err := os.Chmod(path, 0o777); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

// startClient starts a client of a user, with a mirror.
func (p setupProject) startClient(server *harness.Agent, mirror string, uid uint32) *harness.Agent {
	a := harness.NewAgent(p.t, harness.Config{Name: mirror, Join: []string{server.GossipAddress()},
		Body: harness.ClientBlock(jobtest.ExecOnly)})
	if out, err := exec.Command("chown", "-R", fmt.Sprint(uid), filepath.Dir(a.ConfigFile)).CombinedOutput(); err != nil {
		p.t.Fatalf("%v: %s", err, out)
	}
	a.Prepare = func(cmd *exec.Cmd) {
		_ = os.Chmod(a.ConfigFile, 0o644) // otherwise the agent reports it
		cmd.Env = append(cmd.Env, "PIP_INDEX_URL="+mirror)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	}
	a.Start()
	return a
}

func (p setupProject) wantBuilds(when, mirror string, want int) {
	p.t.Helper()
	if got := len(read(p.t, p.log, "builds."+mirror)); got != want {
		p.t.Errorf("%s: got %d builds, want %d", when, got, want)
	}
}

// hang starts a run, and returns the PID of its installer once that has written half of the environment.
func (p setupProject) hang(server *harness.Agent, id string) (pid int) {
	write(p.t, p.log+"/hang", "")
	write(p.t, p.dir+"/version", id)
	server.MustRun("job", "run", "-detach", "-id", id, p.dir+"/job.hcl")
	harness.WaitFor(p.t, "the installer hangs", func() bool {
		text, _ := os.ReadFile(p.log + "/pid")
		pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return pid > 0 && os.Remove(p.log+"/pid") == nil
	})
	return pid
}

func TestSetup(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	for _, uid := range []uint32{0, nobody} {
		t.Run(fmt.Sprint("user ", uid), func(t *testing.T) {
			t.Parallel()
			p := newSetupProject(t)
			server := harness.StartAgent(t, harness.Config{Body: "insecure = true\n" + harness.ServerBlock()}) // for another user
			client := p.startClient(server, "good", uid)
			run := func(id, version string, builds int, flags ...string) {
				t.Helper()
				write(t, p.dir+"/version", version)
				out := filepath.Join(t.TempDir(), "out")
				server.MustRun(append(append([]string{"job", "run", "-id", id, "-o", out}, flags...), p.dir+"/job.hcl")...)
				if got, want := read(t, out, "stdout"), strings.Repeat(version+"\n", 6); got != want {
					t.Errorf("%s: got %q, want %q", id, got, want)
				}
				p.wantBuilds(id, "good", builds)
			}
			run("first", "1", 1)
			run("other-job", "1", 1, "-name", "other")
			run("changed", "2", 2)
			if out := server.MustRun("job", "results", "-provenance", "stdout", "changed"); !strings.Contains(out, "setup       sha256:") {
				t.Errorf("got provenance\n%s\nwant the digest of the setup", out)
			}
			server.MustRun("namespace", "apply", "team")
			run("other-namespace", "2", 3, "-namespace", "team")

			pid := p.hang(server, "stopped")
			server.MustRun("job", "stop", "stopped")
			harness.WaitFor(t, "the installer of a stopped run has ended", func() bool { return !isAlive(pid) })

			pid = p.hang(server, "killed")
			client.Kill()
			client.Start()
			server.MustRun("job", "wait", "killed")
			p.wantBuilds("after kill -9", "good", 6)
			if isAlive(pid) {
				t.Errorf("got a running installer %d after kill -9, want none", pid)
			}

			dir := filepath.Join(t.TempDir(), "checkout")
			server.MustRun("partition", "checkout", "changed/0", dir)
			if out, _ := exec.Command(dir + "/run.sh").CombinedOutput(); string(out) != "2\n" {
				t.Errorf("run.sh of a checkout: got %q, want the output of the task", out)
			}
		})
	}
}

func TestSetupFailure(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	p := newSetupProject(t)
	server := harness.StartAgent(t, harness.Config{Body: harness.ServerBlock()})
	p.startClient(server, "broken", 0)
	check := func(r harness.Result, id string, succeeded int) {
		t.Helper()
		out := r.Stdout + r.Stderr
		if strings.Count(out, "no such package") != 1 || !strings.Contains(out, "node broken: exit code 4") ||
			(r.Code == 0) != (succeeded > 0) {
			t.Errorf("%s: got exit code %d and\n%s\nwant the node and the installer's message once", id, r.Code, out)
		}
		if got := server.Status(id).Partitions; got.Failed != 0 || got.Succeeded != succeeded {
			t.Errorf("%s: got %+v, want no failure and %d successes", id, got, succeeded)
		}
	}
	check(server.Run("job", "run", "-id", "alone", p.dir+"/job.hcl"), "alone", 0)
	p.wantBuilds("alone", "broken", 1)

	p.startClient(server, "good", 0)
	server.MustRun("job", "run", "-detach", "-id", "helped", p.dir+"/job.hcl")
	server.WaitRun("helped", "has ended", harness.Finished) // a line of progress would quote the node's message too
	check(server.Run("job", "wait", "helped"), "helped", 6)
}
