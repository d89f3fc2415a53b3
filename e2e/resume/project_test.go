package resume

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/strictshell"
)

func TestMain(m *testing.M) { harness.Suite{}.Main(m) }

// project is a working directory with a state directory of its own. The file $CALLS is outside of both.
type project struct {
	t         *testing.T
	root, dir string
	env       []string
	shell     *strictshell.Shell
	user      harness.User
}

func newProject(t *testing.T, files map[string]string) *project {
	t.Helper()
	root := harness.TempDir(t)
	p := &project{t: t, root: root, dir: filepath.Join(root, "work"),
		env: []string{"HOME=" + root, "XDG_STATE_HOME=", "XDG_CONFIG_HOME=", "TMPDIR=" + root, "CALLS=" + filepath.Join(root, "calls")}}
	p.shell = strictshell.New(t, harness.TempDir(t), harness.Binary)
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

func (p *project) own(path string) { p.user.Own(p.t, path) }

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

// command returns a line of bash that ends with an agent command, which replaces the shell.
func (p *project) command(line string, env ...string) *exec.Cmd {
	p.t.Helper()
	return p.bash(p.shell.Exec(line), env)
}

// bash returns the command for a prepared script, in which $0 is the binary.
func (p *project) bash(script string, env []string) *exec.Cmd {
	cmd := exec.Command("bash", "-c", script, harness.Binary)
	cmd.Dir, cmd.Env = p.dir, slices.Concat(os.Environ(), p.env, env)
	p.user.RunAs(cmd)
	return cmd
}

// announce begins a task that reports its item on stderr. Unlike a line in $CALLS, that adds no shared file to the task's trace, which
// would change what -resume does. Sheaf never replays stderr.
const announce = "echo ran:{/} >&2; "

var announcement = regexp.MustCompile(`(?m)^ran:(.*)$`)

// tally is a filter for the output of a run with -j 1. It prints the count and the tasks that really ran, such as "2 to run: a b".
const tally = `awk 'match($0, /[0-9]+ to run/) { count = count substr($0, RSTART, RLENGTH) }
	sub(/^ran:/, "") { ran = ran " " $0 } END { print count (ran ? ":" ran : "") }'`

// The lines of tally for the items c/a and c/b, and a new c/c.
const (
	none  = "0 to run\n"
	onlyA = "1 to run: a\n"
	onlyB = "1 to run: b\n"
	onlyC = "1 to run: c\n"
	both  = "2 to run: a b\n"
)

// outcome is the result of a command.
type outcome struct {
	harness.Result
	calls []string // the lines that tasks added to $CALLS, and the names that they announced, sorted
}

// run runs a line that ends with its only agent command. The caller checks the exit code.
func (p *project) run(line string, env ...string) outcome {
	p.t.Helper()
	return p.collect(p.command(line, env...), line, env)
}

// mustRun runs a script in which each command must succeed, or have the code that `exits` gives it.
func (p *project) mustRun(line string, env ...string) outcome {
	p.t.Helper()
	o := p.collect(p.bash(p.shell.Script(line), env), line, env)
	if o.Code != 0 {
		p.t.Fatalf("got exit code %d, want 0", o.Code)
	}
	return o
}

// collect runs the command of a line, and stops the test if the shell has recorded a failure.
func (p *project) collect(cmd *exec.Cmd, line string, env []string) outcome {
	p.t.Helper()
	calls := filepath.Join(p.root, "calls")
	_ = os.Truncate(calls, 0) // it may not exist; removing it would cause a warning about a shared file
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		p.t.Fatal(err)
	}
	o := outcome{Result: harness.Result{Stdout: stdout.String(), Stderr: stderr.String(), Code: cmd.ProcessState.ExitCode()}}
	content, _ := os.ReadFile(calls) // likewise
	for call := range strings.Lines(string(content)) {
		o.calls = append(o.calls, strings.TrimSuffix(call, "\n"))
	}
	for _, match := range announcement.FindAllStringSubmatch(o.Stderr, -1) {
		o.calls = append(o.calls, match[1])
	}
	slices.Sort(o.calls)
	p.t.Logf("$ %s %s\nexit code %d, calls %q\n%s", strings.Join(env, " "), line, o.Code, o.calls, o.Stderr)
	p.check(p.shell.Check())
	return o
}

// checkSignaled checks how an agent command has exited after SIGINT or SIGKILL.
func checkSignaled(t *testing.T, process *harness.Process, signal syscall.Signal) {
	t.Helper()
	want := "exit status 130"
	if signal == syscall.SIGKILL {
		want = "signal: killed"
	}
	if got := process.State().String(); got != want {
		t.Fatalf("got %s, want %s\n%s", got, want, process.Log())
	}
}

// tree returns the content of all files by name, without the edited outputs that have moved aside.
func (p *project) tree() map[string]string {
	files := map[string]string{}
	p.check(fs.WalkDir(os.DirFS(p.dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() && strings.HasPrefix(e.Name(), ".sheaf") {
			if e.Name() != ".sheaf-kept-files" {
				files[name] = "staging"
			}
			lists, _ := filepath.Glob(p.path(name) + "/*/WHY.txt")
			for _, list := range lists {
				for line := range strings.Lines(harness.ReadFile(p.t, list)) {
					if why, _, _ := strings.Cut(line, " "); why != "edited" {
						files[name+"/"+why] = "kept"
					}
				}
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
	calls        string // if set, the tasks of all its runs: sorted, and separated by spaces
	want, absent string // parts of stderr
	quiet        bool   // stderr must be empty
}

var countPart = regexp.MustCompile(`\d to run|\d items? done`)

// checkCalls compares the tasks that ran with calls, if that is set. It must be set if the wanted message is a count, which proves nothing.
func checkCalls(t *testing.T, got outcome, calls, message string) {
	t.Helper()
	if calls == "" && countPart.MatchString(message) {
		t.Errorf("got a test of the count %q alone, want its calls too", message)
	}
	if calls != "" && !slices.Equal(got.calls, strings.Fields(calls)) {
		t.Errorf("got calls %q, want %q", got.calls, calls)
	}
}

func runScripts(t *testing.T, scripts map[string]script) {
	for name, s := range scripts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := newProject(t, map[string]string{"c/a": "1\n", "c/b": "2\n"}).mustRun(s.line)
			checkCalls(t, got, s.calls, s.want)
			if got.Stdout != s.stdout || !strings.Contains(got.Stderr, s.want) || s.quiet && got.Stderr != "" ||
				s.absent != "" && strings.Contains(got.Stderr, s.absent) {
				t.Errorf("got %q and %q, want %+v", got.Stdout, got.Stderr, s)
			}
		})
	}
}
