package tasks

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// userCommand returns a command of the agent that runs as a user in a new directory, which is also its home, with TMPDIR below it.
func userCommand(t *testing.T, uid uint32, args ...string) *exec.Cmd {
	t.Helper()
	needs.Root(t)
	dir := harness.TempDir(t)
	tmp := filepath.Join(dir, "tmp")
	if err := os.Mkdir(tmp, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, d := range []string{dir, tmp} {
		if err := os.Chown(d, int(uid), int(uid)); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(harness.Binary, args...)
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + tmp}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	return cmd
}

const nobody = 65534

// isAlive reports whether a process exists and is no zombie.
func isAlive(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

// TestNoTaskOutlivesLocalRun: after SIGHUP or SIGKILL, the children of tasks kept running.
func TestNoTaskOutlivesLocalRun(t *testing.T) {
	t.Parallel()
	// One process stays in the session without variables, and one leaves the session with them. Neither keeps its parent.
	const script = `echo x >"$TMPDIR/file"; cd "$1"; (env -i sleep 600 & echo $! >>p); (setsid sleep 600 & echo $! >>p)
		sleep 600 & echo $! $$ >>p; mv p pids; wait`
	for _, uid := range []uint32{0, nobody} {
		for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGKILL} {
			t.Run(fmt.Sprintf("user %d, %v", uid, signal), func(t *testing.T) {
				cmd := userCommand(t, uid, "job", "run", "-local", "--", "sh", "-c", script, "sh")
				cmd.Args = append(cmd.Args, cmd.Dir)
				if err := cmd.Start(); err != nil {
					t.Fatal(err)
				}
				var pids []byte
				harness.WaitFor(t, "the task has started", func() bool {
					pids, _ = os.ReadFile(filepath.Join(cmd.Dir, "pids"))
					return len(pids) > 0
				})
				if err := syscall.Kill(-cmd.Process.Pid, signal); err != nil {
					t.Fatal(err)
				}
				if err := cmd.Wait(); err == nil {
					t.Error("got a run that has succeeded, want it to end at the signal")
				}
				for field := range strings.FieldsSeq(string(pids)) {
					pid, _ := strconv.Atoi(field)
					if !harness.Eventually(harness.Timeout, func() bool { return !isAlive(pid) }) {
						t.Errorf("got process %d of %q alive, want none", pid, pids)
						_ = syscall.Kill(pid, syscall.SIGKILL)
					}
				}
				if signal == syscall.SIGKILL { // the next local run removes the files and cgroups
					next := exec.Command(harness.Binary, "job", "run", "-local", "--", "true")
					next.Dir, next.Env, next.SysProcAttr = cmd.Dir, cmd.Env, cmd.SysProcAttr
					if out, err := next.CombinedOutput(); err != nil {
						t.Fatalf("%v\n%s", err, out)
					}
				} else if left, _ := filepath.Glob(filepath.Join(cmd.Dir, "tmp", "*")); len(left) > 0 {
					t.Errorf("got %q left, want nothing", left)
				}
			})
		}
	}
}

// TestTasksInPlace: tasks share an existing directory, whose files stay. The end of one task does not kill the helper of another.
func TestTasksInPlace(t *testing.T) {
	t.Parallel()
	cmd := userCommand(t, nobody, "job", "run", "-local", "job.hcl")
	// Partition 2 starts only after partition 0 has ended.
	write(t, filepath.Join(cmd.Dir, "task.sh"), `case $SHEAF_PARTITION_INDEX in
		0) until [ -e helper ]; do sleep 0.01; done ;;
		1) (setsid sleep 600 >/dev/null 2>&1 & echo $! >h; mv h helper)
			until [ -e third ]; do sleep 0.01; done; kill -0 $(cat helper) && pwd ;;
		2) touch third ;;
		esac`)
	write(t, filepath.Join(cmd.Dir, "job.hcl"), fmt.Sprintf(`job "j" {
		count = 3
		parallelism { constant = 2 }
		retry { attempts = 1 }
		task "t" {
			driver = "exec"
			config {
				command  = "sh"
				args     = ["task.sh"]
				work_dir = %q
			}
		}
	}`, cmd.Dir))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if got, err := cmd.Output(); err != nil || string(got) != cmd.Dir+"\n" {
		t.Fatalf("got %q and %v, want the directory\n%s", got, err, &stderr)
	}
	if pid, _ := strconv.Atoi(strings.TrimSpace(read(t, cmd.Dir, "helper"))); isAlive(pid) {
		t.Errorf("got the helper %d alive, want it killed", pid)
	}
}

// TestUnlimitedResources: a task may exceed what it reserves only if the job says so.
func TestUnlimitedResources(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	for unlimited, want := range map[string]bool{`["memory", "disk", "pids"]`: true, `["disk", "pids"]`: false,
		`["memory", "pids"]`: false} {
		r := harness.Run("job", "run", "-local", jobspec(t, `job "j" {
			retry { attempts = 1 }
			output "out" { path = "/out" }
			task "t" {
				driver = "exec"
				config {
					command = "sh"
					args    = ["-c", "dd if=/dev/zero bs=64M count=1 | head -c 2000000 | cat >/out/file; test -s /out/file"]
				}
				resources {
					memory    = 16
					disk      = 1
					pids      = 1
					unlimited = `+unlimited+`
				}
			}
		}`))
		if (r.Code == 0) != want || !want && !strings.Contains(r.Stderr, "limit") {
			t.Errorf("unlimited = %s: got exit code %d, want success: %t\n%s", unlimited, r.Code, want, r.Stderr)
		}
	}
}

// TestRunInheritsTheShell: a task of `agent run` sees what the same command sees in the shell.
func TestRunInheritsTheShell(t *testing.T) {
	t.Parallel()
	const probe = `umask; ulimit -n; ulimit -c; pwd; grep -E "SigIgn|SigBlk" /proc/self/status
		env | grep -av -e ^SHEAF_ -e ^_= -e ^SHLVL | sort`
	for _, uid := range []uint32{0, nobody} {
		cmd := userCommand(t, uid)
		cmd.Path, cmd.Env = "/bin/sh", append(cmd.Env, "ODD=caf\xe9 $x")
		cmd.Args = []string{"sh", "-c", `umask 027; ulimit -Sn 333; ulimit -c 0; trap '' HUP
			sh -c "$1" >want && "$0" run -- sh -c "$1" >got`, harness.Binary, probe}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if got, want := read(t, cmd.Dir, "got"), read(t, cmd.Dir, "want"); got != want {
			t.Errorf("user %d: got\n%s\nwant\n%s", uid, got, want)
		}
	}
}

// TestRunSamplesMemory: without cgroups, a limit counts all processes of a task, and there is none unless it is set.
func TestRunSamplesMemory(t *testing.T) {
	t.Parallel()
	const hold = `dd if=/dev/zero bs=100M count=1 2>/dev/null | ` // dd keeps its buffer until the reader ends
	out, err := userCommand(t, nobody, "run", "-memory", "150M", "--", "sh", "-c", hold+"sleep 600 & "+hold+"sleep 600").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "memory") {
		t.Errorf("over the limit: got %v and %q, want a failure for memory", err, out)
	}
	if out, err := userCommand(t, nobody, "run", "--", "sh", "-c", hold+"sleep 0.3 & "+hold+"sleep 0.3").CombinedOutput(); err != nil {
		t.Errorf("without a limit: got %v and %q, want success", err, out)
	}
}

// TestRunExceedsTheCores has tasks that end only if all of them run concurrently.
func TestRunExceedsTheCores(t *testing.T) {
	t.Parallel()
	n := strconv.Itoa(runtime.NumCPU() + 3)
	cmd := userCommand(t, nobody, "run", "-j", n, "-timeout", "1m", "-sweep", "i=1.."+n, "--", "sh", "-c",
		`touch started{i}; until [ $(ls started* | wc -l) = `+n+` ]; do sleep 0.05; done`)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("got %v, want success\n%s", err, out)
	}
}
