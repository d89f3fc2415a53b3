package resume

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/harness"
)

func TestMain(m *testing.M) { harness.Suite{}.Main(m) }

// nobody is the user and group that commands run as if the test is root.
const nobody = 65534

// project is a working directory with a state directory of its own. The file $CALLS is outside of both.
type project struct {
	t         *testing.T
	root, dir string
	env       []string
}

func newProject(t *testing.T, files map[string]string) *project {
	t.Helper()
	root := harness.TempDir(t)
	p := &project{t: t, root: root, dir: filepath.Join(root, "work"),
		env: []string{"HOME=" + root, "XDG_STATE_HOME=", "XDG_CONFIG_HOME=", "TMPDIR=" + root, "CALLS=" + filepath.Join(root, "calls")}}
	p.own(root)
	p.mkdir(p.dir)
	for name, content := range files {
		p.write(name, content)
	}
	return p
}

func (p *project) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *project) own(path string) {
	if os.Geteuid() == 0 {
		p.check(os.Chown(path, nobody, nobody))
	}
}

func (p *project) mkdir(path string) {
	if _, err := os.Stat(path); err != nil {
		p.mkdir(filepath.Dir(path))
		p.check(os.Mkdir(path, 0o755))
		p.own(path)
	}
}

func (p *project) path(name string) string { return filepath.Join(p.dir, name) }

func (p *project) exists(name string) bool {
	_, err := os.Stat(p.path(name))
	return err == nil
}

// write writes a file in place. One that exists keeps its modification time, as with cp -p from a reproducible archive.
func (p *project) write(name, content string) {
	path := p.path(name)
	p.mkdir(filepath.Dir(path))
	before, err := os.Stat(path)
	p.check(os.WriteFile(path, []byte(content), 0o755))
	p.own(path)
	if err == nil {
		p.check(os.Chtimes(path, before.ModTime(), before.ModTime()))
	}
}

// command returns a line of bash in which `agent` is the binary. Its output goes to files.
func (p *project) command(line string, env ...string) *exec.Cmd {
	cmd := exec.Command("bash", "-c", `agent() { exec "$0" "$@"; }; `+line, harness.Binary)
	cmd.Dir, cmd.Env = p.dir, slices.Concat(os.Environ(), p.env, env)
	if os.Geteuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	return cmd
}

// outcome is the result of a command.
type outcome struct {
	harness.Result
	calls []string // the lines that tasks added to $CALLS, sorted
}

func (p *project) run(line string, env ...string) outcome {
	p.t.Helper()
	calls := filepath.Join(p.root, "calls")
	_ = os.Truncate(calls, 0) // it may not exist; removing it would cause a warning about a shared file
	var stdout, stderr strings.Builder
	cmd := p.command(line, env...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		p.t.Fatal(err)
	}
	o := outcome{Result: harness.Result{Stdout: stdout.String(), Stderr: stderr.String(), Code: cmd.ProcessState.ExitCode()}}
	content, _ := os.ReadFile(calls) // likewise
	for call := range strings.Lines(string(content)) {
		o.calls = append(o.calls, strings.TrimSuffix(call, "\n"))
	}
	slices.Sort(o.calls)
	p.t.Logf("$ %s %s\nexit code %d, calls %q\n%s", strings.Join(env, " "), line, o.Code, o.calls, o.Stderr)
	return o
}

func (p *project) mustRun(line string, env ...string) outcome {
	p.t.Helper()
	o := p.run(line, env...)
	if o.Code != 0 {
		p.t.Fatalf("got exit code %d, want 0", o.Code)
	}
	return o
}

// tree returns the content of all files by name, without the edited outputs that have moved aside.
func (p *project) tree() map[string]string {
	files := map[string]string{}
	p.check(fs.WalkDir(os.DirFS(p.dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() && strings.HasPrefix(e.Name(), ".sheaf") {
			if !strings.HasPrefix(e.Name(), ".sheaf-replaced-edited-") {
				files[name] = "staging"
			}
			return fs.SkipDir
		} else if err == nil && !e.IsDir() && e.Type() != fs.ModeNamedPipe {
			files[name] = harness.ReadFile(p.t, p.path(name))
		}
		return err
	}))
	return files
}

// script is a line of bash that must succeed in a project with the items c/a and c/b.
type script struct {
	line, stdout string
	want, absent string // parts of stderr
	quiet        bool   // stderr must be empty
}

func runScripts(t *testing.T, scripts map[string]script) {
	for name, s := range scripts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := newProject(t, map[string]string{"c/a": "1\n", "c/b": "2\n"}).mustRun(`agent() { "$0" "$@"; }; ` + s.line)
			if got.Stdout != s.stdout || !strings.Contains(got.Stderr, s.want) || s.quiet && got.Stderr != "" ||
				s.absent != "" && strings.Contains(got.Stderr, s.absent) {
				t.Errorf("got %q and %q, want %+v", got.Stdout, got.Stderr, s)
			}
		})
	}
}
