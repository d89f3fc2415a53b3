package safety

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
	"github.com/sheaf-run/agent/e2e/rig/strictshell"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// project is the working directory of an unprivileged user. Its root also has the home, the mirror and the files that control tasks.
type project struct {
	t                  *testing.T
	root, dir, control string
	user               uint32
	shell              *strictshell.Shell
	host               *host           // nil without -via
	onMachine          func(*exec.Cmd) // moves a command to another machine; may be nil
}

func newProject(t *testing.T) *project {
	root := harness.TempDir(t)
	p := &project{t: t, root: root, dir: root + "/home/work", control: root + "/.cache", user: sshtest.User}
	p.shell = strictshell.New(t, harness.TempDir(t), "agent")
	p.own(root)
	p.mkdir(p.dir)
	p.mkdir(p.control)
	return p
}

func (p *project) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *project) own(path string) { p.check(os.Lchown(path, int(p.user), int(p.user))) }

func (p *project) path(name string) string { return filepath.Join(p.dir, name) }

func (p *project) mkdir(path string) {
	if _, err := os.Stat(path); err != nil {
		p.mkdir(filepath.Dir(path))
		p.check(os.Mkdir(path, 0o755))
		p.own(path)
	}
}

func (p *project) write(path, content string) {
	p.mkdir(filepath.Dir(path))
	harness.WriteFile(p.t, path, content)
	p.own(path)
}

// start starts a line of bash that ends with an agent command, which replaces the shell. The caller checks the exit code.
func (p *project) start(line string) *harness.Process { return p.startBash(p.shell.Exec(line)) }

// startBash starts a prepared script in the working directory.
func (p *project) startBash(script string) *harness.Process {
	cmd := exec.Command("bash", "-c", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: &syscall.Credential{Uid: p.user, Gid: p.user}}
	path := filepath.Dir(harness.Binary) + ":/usr/bin:/bin"
	if p.host != nil {
		p.host.network.Enter(cmd)
		path = p.host.network.Bin + ":" + path
	}
	cmd.Dir, cmd.Env = p.dir, []string{"PATH=" + path, "HOME=" + filepath.Dir(p.dir), "TMPDIR=" + p.root, "LC_ALL=C"}
	if p.onMachine != nil {
		p.onMachine(cmd)
	}
	process, err := harness.StartProcess(cmd, p.root+"/log")
	p.check(err)
	p.t.Cleanup(process.Kill)
	return process
}

// wait returns the exit code of a process.
func (p *project) wait(process *harness.Process) int {
	select {
	case <-process.Exited():
	case <-time.After(harness.Timeout):
		inconclusive.Fatalf(p.t, "got a command that runs for over %s, want it to exit:\n%s", harness.Timeout, process.Log())
	}
	if err := p.shell.Check(); err != nil {
		p.t.Fatalf("%v\n%s", err, process.Log())
	}
	return process.State().ExitCode()
}

// mustRun runs a script in which each command must succeed.
func (p *project) mustRun(line string) {
	if process := p.startBash(p.shell.Script(line)); p.wait(process) != 0 {
		p.t.Fatalf("%s: got %s, want success:\n%s", line, process.State(), process.Log())
	}
}

// tree has the contents of regular files by their relative paths.
type tree map[string]string

// readTree skips files that vanish meanwhile, as they may after a kill.
func (p *project) readTree(dir string) tree {
	files := tree{}
	p.check(fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var content []byte
			if content, err = os.ReadFile(filepath.Join(dir, name)); err == nil {
				files[name] = string(content)
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
	return files
}

func (t tree) paths() []string { return slices.Sorted(maps.Keys(t)) }

func (t tree) filter(keep func(path string) bool) tree {
	files := maps.Clone(t)
	maps.DeleteFunc(files, func(path, _ string) bool { return !keep(path) })
	return files
}

// item returns the data files of an item.
func (t tree) item(name string) tree {
	return t.filter(func(path string) bool { return filepath.Dir(path) == "in/"+name && filepath.Ext(path) == ".dat" })
}

// count returns the number of files that contain a string.
func (t tree) count(part string) int {
	return len(t.filter(func(path string) bool { return strings.Contains(t[path], part) }))
}

func isAside(path string) bool {
	return strings.Contains(path, ".sheaf-replaced-") || strings.Contains(path, ".sheaf-kept-")
}

func isVisible(path string) bool { return !strings.Contains(path, ".sheaf") }

func isOut(path string) bool {
	return strings.HasPrefix(path, "out/") && isVisible(path) && filepath.Base(path) != "results.csv"
}

func isResult(path string) bool {
	return isOut(path) || isVisible(path) && filepath.Ext(path) == ".res"
}
