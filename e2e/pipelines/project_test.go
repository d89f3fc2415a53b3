package pipelines

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/strictshell"
)

func TestMain(m *testing.M) { harness.Suite{}.Main(m) }

const nobody = 65534

// home is the path of $HOME from a project. Tasks get no copies of the files there.
const home = "../my home/"

// project is a user's directory, with a state directory of its own. Tasks append their names to the file $RAN.
type project struct {
	t         *testing.T
	dir, home string
	env       []string // overrides variables of commands
	user      harness.User
}

func newProject(t *testing.T) *project {
	t.Helper()
	dir, err := os.MkdirTemp(harness.Dir, "p")
	if err != nil {
		t.Fatal(err)
	}
	p := &project{t: t, dir: filepath.Join(dir, "my project"), home: filepath.Join(dir, "my home")}
	harness.WriteFile(t, filepath.Join(p.home, "ran"), "")
	p.own(filepath.Join(p.home, "ran"))
	return p
}

// own gives a file and the directories around it to the user.
func (p *project) own(path string) {
	for ; os.Geteuid() == 0 && path != harness.Dir; path = filepath.Dir(path) {
		if err := os.Chown(path, nobody, nobody); err != nil {
			p.t.Fatal(err)
		}
	}
}

func (p *project) write(name, content string) {
	path := filepath.Join(p.dir, name)
	harness.WriteFile(p.t, path, content)
	if p.own(path); strings.HasPrefix(content, "#!") {
		if err := os.Chmod(path, 0o755); err != nil {
			p.t.Fatal(err)
		}
	}
}

func (p *project) remove(name string) {
	if err := os.RemoveAll(filepath.Join(p.dir, name)); err != nil {
		p.t.Fatal(err)
	}
}

// link creates or replaces a symbolic link.
func (p *project) link(name, target string) {
	p.remove(name)
	if err := os.Symlink(target, filepath.Join(p.dir, name)); err != nil {
		p.t.Fatal(err)
	}
}

func (p *project) command(state string, args ...string) *exec.Cmd {
	cmd := exec.Command(harness.Binary, args...)
	cmd.Dir = p.dir
	cmd.Env = []string{"HOME=" + p.home, "TMPDIR=" + filepath.Dir(p.home), "XDG_STATE_HOME=" + filepath.Join(p.home, state),
		"RAN=" + filepath.Join(p.home, "ran"), "PATH=" + filepath.Join(p.dir, "bin") + ":/usr/bin:/bin"}
	cmd.Env = append(cmd.Env, p.env...)
	p.user.RunAs(cmd)
	return cmd
}

// run runs a command that must exit with a code, and returns its output.
func (p *project) run(state string, code int, args ...string) string {
	p.t.Helper()
	cmd := p.command(state, args...)
	out, err := cmd.CombinedOutput()
	if got := cmd.ProcessState.ExitCode(); got != code {
		p.t.Fatalf("agent %q: got exit code %d (%v), want %d\n%s", args, got, err, code, out)
	}
	return string(out)
}

// script runs a bash script in which each command must succeed, or have the code that `exits` gives it. It returns stdout.
func (p *project) script(script string) string {
	p.t.Helper()
	shell := strictshell.New(p.t, harness.TempDir(p.t), harness.Binary)
	var stderr strings.Builder
	cmd := p.command("state")
	cmd.Path, cmd.Args, cmd.Stderr = "/bin/bash", []string{"bash", "-c", shell.Script(script)}, &stderr
	stdout, err := cmd.Output()
	p.t.Logf("stderr:\n%s", &stderr)
	if err := errors.Join(err, shell.Check()); err != nil {
		p.t.Fatalf("got stdout %q and %v, want success", stdout, err)
	}
	return string(stdout)
}

// ran returns the names of the tasks that have started since the last call, sorted.
func (p *project) ran() []string {
	names := strings.FieldsFunc(harness.ReadFile(p.t, p.home, "ran"), func(r rune) bool { return r == '\n' })
	harness.WriteFile(p.t, filepath.Join(p.home, "ran"), "")
	slices.Sort(names)
	return names
}

// wantRan checks which tasks have started since the last call of ran.
func (p *project) wantRan(when string, want ...string) {
	p.t.Helper()
	if got := p.ran(); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		p.t.Errorf("%s: got runs of %q, want %q", when, got, want)
	}
}

// tree returns the contents of the files below a directory, by path. Directories end with a slash.
func (p *project) tree(dir string) map[string]string {
	p.t.Helper()
	root, files := filepath.Join(p.dir, dir), map[string]string{}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil, d.Name() == "manifest.json": // it names the run
		case d.IsDir():
			files[name+"/"] = ""
		default:
			files[name] = harness.ReadFile(p.t, root, name)
		}
		return err
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return files
}
