package upgrade

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
	"github.com/sheaf-run/agent/e2e/rig/strictshell"
	"github.com/sheaf-run/agent/internal/level"
)

// exitTasksFailed is the exit code of `agent run` if tasks have failed.
const exitTasksFailed = 3

// eachLocalRelease runs a subtest for each release whose local state must survive an upgrade: 0.3.0 and later.
func eachLocalRelease(t *testing.T, test func(*testing.T, *release)) {
	for _, r := range releases {
		if r.level >= level.Teams {
			t.Run(r.version, func(t *testing.T) { test(t, r) })
		}
	}
}

// selectScenarios returns the scenarios for a command on a target, both given by index: all with -long, and otherwise one, in rotation.
// 0.3.0 and 0.4.0 have the same format of journals, so without -long they take turns with the targets.
func selectScenarios[T any](all []T, from *release, command, target int) []T {
	if harness.Long {
		return all
	}
	if from.level < level.Listings && (command+from.level)%len(targets) != target {
		return nil
	}
	return []T{all[(command*len(targets)+target)%len(all)]}
}

// project is a user's working directory, with a home and an installation of its own. Tests of local state observe only which tasks
// ran, their results and exit codes. They know neither the format of the state nor the wording of messages.
//
// Tasks use the directory $CONTROL, which no release compares. Each appends its name to "calls". It fails if "fail-NAME" exists,
// and hangs if "hang-NAME" does.
type project struct {
	t                  *testing.T
	dir, home, control string
	seenCalls          int // the log is never truncated, because Sheaf may notice that

	strict   *strictshell.Shell
	extraEnv []string
	network  *sshtest.Network // if set, run uses the user's machine and account there
}

// newProject creates a project, and installs a release.
func newProject(t *testing.T, from *release, files map[string]string) *project {
	t.Helper()
	p := &project{t: t, dir: filepath.Join(harness.TempDir(t), "project"), home: harness.TempDir(t)}
	p.strict = strictshell.New(t, harness.TempDir(t), "agent")
	p.control = filepath.Join(p.home, ".cache", "control")
	for name, content := range files {
		harness.WriteFile(t, filepath.Join(p.dir, name), content)
	}
	harness.WriteFile(t, filepath.Join(p.control, "calls"), "")
	p.shell(`mkdir ~/bin ~/tmp`)
	p.install(from.agent)
	return p
}

// install puts a binary in PATH. All versions have the same path, as they do for a user.
func (p *project) install(binary string) {
	p.t.Helper()
	harness.Command{Binary: "ln"}.MustRun(p.t, "-sf", binary, filepath.Join(p.home, "bin", "agent"))
}

// upgrade installs this version.
func (p *project) upgrade() {
	p.t.Helper()
	p.install(harness.Binary)
}

func (p *project) env() []string {
	return append([]string{
		"PATH=" + filepath.Join(p.home, "bin") + ":/usr/bin:/bin",
		"HOME=" + p.home,
		"TMPDIR=" + filepath.Join(p.home, "tmp"),
		"XDG_STATE_HOME=" + filepath.Join(p.home, "state"),
		"XDG_CACHE_HOME=" + filepath.Join(p.home, "cache"),
		"XDG_CONFIG_HOME=" + filepath.Join(p.home, "config"),
		"CONTROL=" + p.control,
	}, p.extraEnv...)
}

// run runs a line of bash in the project. It stops the test unless each command succeeds, or has the code that `exits` gives it.
func (p *project) run(line string) harness.Result {
	p.t.Helper()
	cmd := exec.Command("env", "-C", p.dir, "bash", "-c", p.strict.Script(line))
	if p.network != nil {
		p.network.Enter(cmd)
	}
	r := harness.Command{Binary: cmd.Path, Env: p.env()}.Run(cmd.Args[1:]...)
	if err := p.strict.Check(); err != nil || r.Code != 0 {
		p.t.Fatalf("%s: got exit code %d, want 0: %v\nstdout:\n%s\nstderr:\n%s", line, r.Code, err, r.Stdout, r.Stderr)
	}
	return r
}

// shell runs a line of bash that must succeed.
func (p *project) shell(line string) {
	p.t.Helper()
	p.run(line)
}

// outcome is what a command must do.
type outcome struct {
	calls  []string // the tasks that run, in any order
	stdout string
	code   int // if not 0, the line must be a single command
}

// check runs a line of bash, and stops the test unless it has the outcome.
func (p *project) check(line string, want outcome) (stderr string) {
	p.t.Helper()
	if want.code != 0 {
		line = fmt.Sprintf("exits %d %s", want.code, line)
	}
	r := p.run(line)
	if r.Stdout != want.stdout {
		p.t.Errorf("got stdout %q, want %q", r.Stdout, want.stdout)
	}
	p.checkCalls(want.calls)
	if p.t.Failed() {
		p.t.Fatalf("stderr of %s:\n%s", line, r.Stderr)
	}
	return r.Stderr
}

// readCalls returns the names of all tasks that have started.
func (p *project) readCalls() []string {
	p.t.Helper()
	return strings.Fields(harness.ReadFile(p.t, p.control, "calls"))
}

// checkCalls checks which tasks have started since the last check.
func (p *project) checkCalls(want []string) {
	p.t.Helper()
	all := p.readCalls()
	got := slices.Sorted(slices.Values(all[p.seenCalls:]))
	p.seenCalls = len(all)
	want = slices.Sorted(slices.Values(want))
	if !slices.Equal(got, want) {
		p.t.Errorf("got calls %q, want %q", got, want)
	}
}

// checkFailure is check for a command in which one task fails. That task succeeds in later commands.
func (p *project) checkFailure(line, task string, want outcome) {
	p.t.Helper()
	p.shell(`touch "$CONTROL"/fail-` + task)
	p.check(line, want)
	p.shell(`rm "$CONTROL"/fail-` + task)
}

// killDuring starts a command, and sends it SIGKILL while a task hangs. That task succeeds in later commands.
// The command must print marker once it has recorded the tasks before that one.
func (p *project) killDuring(line, task, marker string) {
	p.t.Helper()
	p.interruptDuring(line, task, syscall.SIGKILL, func(log string) bool { return strings.Contains(log, marker) })
}

// interruptDuring is killDuring with any signal. hasRecorded gets the command's output, and takes the place of the marker.
func (p *project) interruptDuring(line, task string, signal os.Signal, hasRecorded func(log string) bool) {
	p.t.Helper()
	p.shell(`touch "$CONTROL"/hang-` + task)
	cmd := exec.Command("bash", "-c", "exec "+line)
	cmd.Dir = p.dir
	cmd.Env = append(os.Environ(), p.env()...)
	process := harness.StartDaemon(p.t, cmd)
	harness.WaitFor(p.t, "task "+task+" hangs", func() bool {
		if !process.Running() {
			p.t.Fatalf("%s: got %s, want it to wait for task %s", line, process.State(), task)
		}
		return hasRecorded(process.Log()) && slices.Contains(p.readCalls(), task)
	})
	if err := cmd.Process.Signal(signal); err != nil {
		p.t.Fatal(err)
	}
	harness.WaitFor(p.t, "the processes of the command have exited", func() bool { return !process.Running() && !p.hasProcesses() })
	p.shell(`rm "$CONTROL"/hang-` + task)
}

// hasProcesses reports whether any process has the project's environment.
func (p *project) hasProcesses() bool {
	paths, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, path := range paths {
		environ, _ := os.ReadFile(path) // the process may have exited
		if bytes.Contains(environ, []byte("CONTROL="+p.control+"\x00")) {
			return true
		}
	}
	return false
}

// readFiles returns the contents of the files below a directory of the project, by their paths in the project.
func (p *project) readFiles(dir string) map[string]string {
	p.t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(p.dir), dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[path] = harness.ReadFile(p.t, p.dir, path)
		}
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.t.Fatal(err)
	}
	return files
}

// checkEditedOnce checks that the items of threeFiles have these names, each followed by one " edited".
func (p *project) checkEditedOnce(names []string) {
	p.t.Helper()
	want := map[string]string{}
	for i, name := range names {
		want[fmt.Sprintf("in/%d.txt", i+1)] = name + " edited\n"
	}
	if got := p.readFiles("in"); !maps.Equal(got, want) {
		p.t.Fatalf("got items %q, want %q", got, want)
	}
}
