package containers

import (
	"bytes"
	"errors"
	"fmt"
	"image"
	"image/jpeg"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/containerexec"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestMain(m *testing.M) {
	if slices.Equal(os.Args[1:], []string{"plugin", containerexec.InitName}) { // in a container of testResidues
		os.Exit(containerexec.InitMain())
	}
	if os.Getenv(residueVariable) != "" {
		os.Exit(m.Run())
	}
	harness.Suite{Root: true, OwnNetwork: true, Containerd: true, Tools: []string{"setpriv", "unshare", "mogrify"}}.Main(m)
}

func TestLaunchers(t *testing.T) {
	if image := os.Getenv(residueVariable); image != "" {
		testResidues(t, image)
		return
	}
	startRegistry(t)
	pushImages(t)
	setUpResidues(t)
	for _, name := range launcherNames() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLauncher(t, name)
			scripts, _ := filepath.Glob("testdata/image/*.txtar") // the patterns are valid
			if engineScripts, _ := filepath.Glob("testdata/engine/*.txtar"); l.isEngine() {
				scripts = append(scripts, engineScripts...)
			}
			testscript.Run(t, testscript.Params{
				Files: scripts, WorkdirRoot: harness.TempDir(t), Setup: l.setUp, Cmds: l.commands(t),
				Condition: func(condition string) (bool, error) {
					return condition == l.name || condition == "engine" && l.isEngine(), nil
				},
			})
		})
	}
}

// setUp gives a script's files to the user. The script starts in a directory of the user's home.
func (l *launcher) setUp(env *testscript.Env) error {
	home := env.WorkDir + ".home"
	env.Vars = slices.Concat([]string{
		"WORK=" + env.WorkDir, "HOME=" + home, "TMPDIR=" + home, "PATH=" + l.dir + ":" + os.Getenv("PATH"), "SPARE=" + l.dir + "/spare",
		"CONTAINERD_ADDRESS=" + home + "/no-containerd", "REGISTRY_AUTH_FILE=" + home + "/auth.json",
		"R=" + registryHost, "LAUNCHER=" + l.name, "TEST_BINARY=" + testBinary, "$=$",
		fmt.Sprint("SECONDS=", 1e9+rand.IntN(1e8)), fmt.Sprint("TOKEN=secret-", rand.Int()), // both tell a script's tasks from others
	}, l.env)
	if dir := home + "/.config/containers"; l.name == "podman" { // that of conda-forge has no policy, and ignores a variable
		policy := []byte(`{"default": [{"type": "insecureAcceptAnything"}]}`)
		if err := errors.Join(os.MkdirAll(dir+"/registries.conf.d", 0o755), os.WriteFile(dir+"/policy.json", policy, 0o644),
			os.Symlink(l.dir+"/podman/registries.conf", dir+"/registries.conf.d/test.conf")); err != nil {
			return err
		}
	}
	if l.dockerPlugins != "" {
		if err := errors.Join(os.MkdirAll(home+"/.docker", 0o755), os.Symlink(l.dockerPlugins, home+"/.docker/cli-plugins")); err != nil {
			return err
		}
	}
	return errors.Join(os.MkdirAll(home, 0o755), exec.Command("chown", "-R", fmt.Sprint(l.uid, ":", l.uid), home, env.WorkDir).Run())
}

// commands returns the commands of scripts. `exec user COMMAND` runs another program as the user.
func (l *launcher) commands(t *testing.T) map[string]func(*testscript.TestScript, bool, []string) {
	positive := func(run func(*testscript.TestScript, []string)) func(*testscript.TestScript, bool, []string) {
		return func(ts *testscript.TestScript, isNegated bool, args []string) {
			if isNegated {
				ts.Fatalf("this command cannot be negated")
			}
			run(ts, args)
		}
	}
	return map[string]func(*testscript.TestScript, bool, []string){
		// agent ARGS must succeed, and exits CODE ARGS must have that exit code.
		"agent": positive(func(ts *testscript.TestScript, args []string) { runAgent(ts, "0", args) }),
		"exits": positive(func(ts *testscript.TestScript, args []string) { runAgent(ts, args[0], args[2:]) }),
		// owned FILE... checks that files belong to the user.
		"owned": positive(l.checkOwned),
		// readme-job writes the README's jobspec and photos, and thumbnail FILE... checks its results.
		"readme-job": positive(writeReadmeJob),
		"thumbnail":  positive(checkThumbnails),
		// interrupt SIGNAL ARGS signals the agent's group once two tasks run `sleep $SECONDS`, and waits until all is gone.
		"interrupt": positive(l.interrupt),
		// nothing-left checks that the script's commands have left no process, container or scratch directory.
		"nothing-left": positive(l.checkNothingLeft),
		// push NAME VERSION pushes an image, and build NAME VERSION gives the engine one that no registry has.
		"push": positive(func(_ *testscript.TestScript, args []string) {
			push(t, args[0], containerdtest.Build(t, box(t, args[1])))
		}),
		"build": positive(func(ts *testscript.TestScript, args []string) { l.build(t, ts, args[0], args[1]) }),
	}
}

func runAgent(ts *testscript.TestScript, want string, args []string) {
	code, err := 0, ts.Exec("user", append([]string{"agent"}, args...)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code, err = exit.ExitCode(), nil
	}
	if ts.Check(err); strconv.Itoa(code) != want {
		ts.Fatalf("got exit code %d, want %s", code, want)
	}
}

func (l *launcher) checkOwned(ts *testscript.TestScript, files []string) {
	for _, name := range files {
		info, err := os.Lstat(ts.MkAbs(name))
		ts.Check(err)
		if got := int(info.Sys().(*syscall.Stat_t).Uid); got != l.uid {
			ts.Fatalf("%s: got the owner %d, want %d", name, got, l.uid)
		}
	}
}

func writeReadmeJob(ts *testscript.TestScript, _ []string) {
	readme, err := os.ReadFile("../../README.md")
	ts.Check(err)
	job := regexp.MustCompile("(?s)job \"thumbnails\" {.*?\n}\n").Find(readme)
	job = regexp.MustCompile(`docker.io/[^"]+`).ReplaceAll(job, []byte(registryHost+"/imagemagick"))
	var photo bytes.Buffer
	ts.Check(jpeg.Encode(&photo, image.NewGray(image.Rect(0, 0, 400, 200)), nil))
	photos := ts.MkAbs("examples/thumbnails/photos")
	ts.Check(errors.Join(os.WriteFile(ts.MkAbs("thumbnails.hcl"), job, 0o644), os.MkdirAll(photos, 0o755)))
	for _, name := range []string{"image1", "image2", "image3", "other"} {
		ts.Check(os.WriteFile(filepath.Join(photos, name+".jpg"), photo.Bytes(), 0o644))
	}
}

func checkThumbnails(ts *testscript.TestScript, files []string) {
	for _, name := range files {
		got, err := jpeg.DecodeConfig(strings.NewReader(ts.ReadFile(name)))
		if err != nil || got.Width != 100 || got.Height != 50 {
			ts.Fatalf("%s: got %v and %dx%d, want 100x50", name, err, got.Width, got.Height)
		}
	}
}

func (l *launcher) build(t *testing.T, ts *testscript.TestScript, name, version string) {
	files, err := io.ReadAll(mutate.Extract(containerdtest.Build(t, box(t, version))))
	ts.Check(errors.Join(err, os.WriteFile(ts.MkAbs(".files.tar"), files, 0o644)))
	ts.Check(ts.Exec("user", l.name, "import", ".files.tar", name))
}

func (l *launcher) interrupt(ts *testscript.TestScript, args []string) {
	cmd := exec.Command(filepath.Join(l.dir, "user"), append([]string{"agent"}, args[1:]...)...)
	cmd.Dir, cmd.SysProcAttr = ts.MkAbs("."), &syscall.SysProcAttr{Setpgid: true}
	for _, name := range []string{"WORK", "HOME", "TMPDIR", "PATH", "CONTAINERD_ADDRESS", "TOKEN", "SECONDS"} {
		cmd.Env = append(cmd.Env, name+"="+ts.Getenv(name))
	}
	cmd.Env = append(cmd.Env, l.env...)
	// Tasks have the variable, and nothing else may show it.
	secret := []byte(ts.Getenv("TOKEN"))
	process, err := harness.StartProcess(cmd, ts.Getenv("HOME")+"/log")
	ts.Check(err)
	defer process.Kill()
	harness.Eventually(harness.Timeout, func() bool { return countProcesses(sleeper(ts)) == 2 || !process.Running() })
	if got := countProcesses(sleeper(ts)); got != 2 {
		ts.Fatalf("got %d tasks, want 2\n%s", got, process.Tail())
	}
	containers := l.containersIn(ts)
	if n := countProcesses(secret); n > 0 || strings.Contains(containers, string(secret)) || l.isEngine() && containers == "" {
		ts.Fatalf("got the secret in %d command lines, and the containers %s; want containers, and no secret", n, containers)
	}
	ts.Check(syscall.Kill(-cmd.Process.Pid, map[string]syscall.Signal{"INT": syscall.SIGINT, "KILL": syscall.SIGKILL}[args[0]]))
	if <-process.Exited(); process.State().Success() {
		ts.Fatalf("got success, want an interrupted command")
	}
	if !harness.Eventually(harness.Timeout, func() bool { return countProcesses(sleeper(ts)) == 0 && l.containersIn(ts) == "" }) {
		ts.Fatalf("got %d tasks and the containers %s, want none", countProcesses(sleeper(ts)), l.containersIn(ts))
	}
}

func (l *launcher) checkNothingLeft(ts *testscript.TestScript, _ []string) {
	home := ts.Getenv("HOME")
	count := func() (n int) { // a container's mounts name the scratch space
		paths, _ := filepath.Glob("/proc/[0-9]*/mountinfo")
		for _, path := range paths {
			if mounts, _ := os.ReadFile(path); bytes.Contains(mounts, []byte(home+"/sheaf-")) {
				n++
			}
		}
		return n + countProcesses([]byte(home))
	}
	if !harness.Eventually(harness.Timeout, func() bool { return count() == 0 && l.containersIn(ts) == "" }) {
		ts.Fatalf("got %d processes and the containers %s, want none", count(), l.containersIn(ts))
	}
	if left, _ := filepath.Glob(home + "/sheaf-*"); len(left) > 0 {
		ts.Fatalf("got %q, want no scratch space", left)
	}
}

// sleeper returns the command line of the tasks of interrupt.
func sleeper(ts *testscript.TestScript) []byte {
	return []byte("sleep\x00" + ts.Getenv("SECONDS") + "\x00")
}

// containersIn returns the engine's description of the containers that have mounted the script's directory, whether they run or not.
func (l *launcher) containersIn(ts *testscript.TestScript) (found string) {
	if !l.isEngine() {
		return ""
	}
	ts.Check(ts.Exec("user", l.name, "ps", "--all", "--quiet"))
	for id := range strings.FieldsSeq(ts.ReadFile("stdout")) {
		if ts.Exec("user", l.name, "inspect", id) == nil && strings.Contains(ts.ReadFile("stdout"), ts.Getenv("WORK")) { // it may be gone
			found += ts.ReadFile("stdout")
		}
	}
	return found
}

// countProcesses counts the processes with some bytes in their command line.
func countProcesses(content []byte) (count int) {
	paths, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range paths {
		if data, _ := os.ReadFile(path); bytes.Contains(data, content) {
			count++
		}
	}
	return count
}
