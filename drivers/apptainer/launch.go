package apptainer

import (
	"cmp"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/internal/launcher"
)

const (
	// Paths in the container.
	initPath = "/run/sheaf-init"
	workPath = drivers.WorkspaceMount
	// gpuLibraries is where --nv puts the host's libraries.
	gpuLibraries = "/.singularity.d/libs"
	// maxMessage bounds the bytes of an error from Apptainer or from init.
	maxMessage = 2 << 10
)

// netNamespaceLimitFile is the setting with which sites disable network namespaces. Tests replace it.
var netNamespaceLimitFile = "/proc/sys/user/max_net_namespaces"

// runtime implements [exec.Runtime].
type runtime struct{ *Driver }

func (runtime) WorkDir(configJSON []byte) (string, error) {
	conf, err := parseConfig(configJSON)
	if err != nil {
		return "", err
	}
	return conf.WorkDir, nil
}

func (r runtime) Command(l exec.Launch) (*exec.Command, error) {
	conf, err := parseConfig(l.Start.GetConfigJson())
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	program, img := r.program, r.prepared[l.Start.GetHandle()]
	r.mu.Unlock()
	if img == nil {
		return nil, fmt.Errorf("image %s is not prepared", conf.Image)
	}
	mounts, dir, err := containerMounts(l, conf, img)
	if err != nil {
		return nil, err
	}
	// --pwd is the name of --cwd that versions before 1.3 know too.
	argv := []string{program, "--silent", "exec", "--contain", "--ipc", "--cleanenv", "--no-eval", "--no-umask", "--pwd", "/",
		"--no-mount", "home,tmp,cwd,hostfs"}
	if l.Start.GetNetwork() != "host" {
		if err := checkNetNamespaces(); err != nil {
			return nil, err
		}
		argv = append(argv, "--net", "--network", "none")
	}
	gpus := slices.ContainsFunc(l.Start.GetDevices().GetNames(), func(name string) bool { return strings.HasPrefix(name, "nvidia.com/") })
	if gpus {
		argv = append(argv, "--nv")
	}
	t := task{Argv: img.argv(conf), Env: environment(l.Start, img, gpus), Dir: dir}
	for _, m := range mounts {
		if p := m.GetSource() + m.GetTarget(); !utf8.ValidString(p) || strings.Contains(p, "\r") {
			return nil, fmt.Errorf("apptainer cannot mount %q: the path is not UTF-8, or has a carriage return", m.GetSource())
		}
		if m.GetNoSymlinks() {
			checked, err := newCheckedMount(m)
			if err != nil {
				return nil, fmt.Errorf("mount %s: %w", m.GetTarget(), err)
			}
			t.Mounts = append(t.Mounts, checked)
		}
		spec := "type=bind," + quote("source="+m.GetSource()) + "," + quote("destination="+m.GetTarget())
		if m.GetReadOnly() {
			spec += ",ro"
		}
		argv = append(argv, "--mount", spec)
	}
	argv = append(argv, img.root(), initPath, "plugin", InitName)
	return newCommand(l, argv, t)
}

// checkNetNamespaces returns an error if the node cannot run a container without a network.
func checkNetNamespaces() error {
	limit, _ := os.ReadFile(netNamespaceLimitFile) // without it, Apptainer reports what fails
	if strings.TrimSpace(string(limit)) != "0" {
		return nil
	}
	return errors.New("cannot isolate the task from the network: this node disables network namespaces (user.max_net_namespaces is 0)\n" +
		`set network = "host" in the task to give it the node's network, or have an administrator raise that limit`)
}

// quote quotes a field of --mount, which is CSV.
func quote(field string) string { return `"` + strings.ReplaceAll(field, `"`, `""`) + `"` }

// containerMounts returns the mounts, parents first, and the working directory in the container.
func containerMounts(l exec.Launch, conf *config, img *image) (mounts []*driverpb.Mount, dir string, err error) {
	self, err := selfPath()
	if err != nil {
		return nil, "", fmt.Errorf("find the agent's binary: %w", err)
	}
	in, others, err := drivers.CutWorkingDir(l.Start.GetMounts())
	if err != nil {
		return nil, "", err
	}
	byTarget := map[string]*driverpb.Mount{}
	add := func(source, target string) { byTarget[target] = &driverpb.Mount{Source: source, Target: target} }
	add(l.Tmp, "/tmp")
	add(l.Tmp, "/var/tmp")
	dir = in.InWorkspace(others)
	switch {
	case dir != "":
	case conf.WorkDir != "":
		dir = path.Clean(l.Dir)
		if dir == "/" {
			return nil, "", errors.New("a container cannot run in place in the host's root directory")
		}
		add(dir, dir)
	case in.Output == "" && len(in.Files) == 0 && path.Clean("/"+img.config.WorkingDir) != "/":
		dir = img.config.WorkingDir
	default:
		dir = workPath
		add(l.Dir, dir)
	}
	for _, p := range conf.HostPaths {
		add(p, path.Clean(p))
	}
	for _, m := range append(slices.Clip(others), &driverpb.Mount{Source: self, Target: initPath, ReadOnly: true}) {
		byTarget[m.GetTarget()] = m
	}
	for _, m := range byTarget {
		mounts = append(mounts, m)
	}
	slices.SortFunc(mounts, func(a, b *driverpb.Mount) int { return strings.Compare(a.GetTarget(), b.GetTarget()) })
	return mounts, dir, nil
}

// environment returns the image's variables, overridden by those of the task and of its devices.
func environment(start *driverpb.Start, img *image, gpus bool) (env []string) {
	values := map[string]string{"PATH": launcher.DefaultPath, "HOME": "/tmp"}
	for _, v := range slices.Concat(img.config.Env, start.GetEnv(), start.GetDevices().GetEnv()) {
		name, value, _ := strings.Cut(v, "=")
		values[name] = value
	}
	if gpus {
		values["LD_LIBRARY_PATH"] = strings.TrimPrefix(values["LD_LIBRARY_PATH"]+":"+gpuLibraries, ":")
	}
	for name, value := range values {
		env = append(env, name+"="+value)
	}
	slices.Sort(env)
	return env
}

// newCommand gives Apptainer the descriptors that [InitMain] expects. Its own stderr is a file in memory, so that its warnings stay out of
// the task's log.
func newCommand(l exec.Launch, argv []string, t task) (*exec.Command, error) {
	control, err := memoryFile()
	if err != nil {
		return nil, err
	}
	messages, err := memoryFile()
	if err == nil {
		_, err = control.WriteString(pending)
	}
	if err == nil {
		err = gob.NewEncoder(control).Encode(t)
	}
	if err != nil {
		_, _ = control.Close(), messages.Close() // messages may be nil
		return nil, fmt.Errorf("pass the command to the container: %w", err)
	}
	finish := func(x *driverpb.Exited) {
		defer control.Close()
		defer messages.Close()
		switch state := readMessage(control); {
		case state == "", x.GetNotStarted():
		case !strings.HasPrefix(state, pending):
			x.NotStarted, x.ExitCode, x.Error = true, -1, state
		case x.GetSignal() == "" && !x.GetOutOfMemory():
			reason := cmp.Or(strings.Join(strings.Fields(readMessage(messages)), " "), fmt.Sprint("exit code ", x.GetExitCode()))
			x.NotStarted, x.ExitCode, x.Error = true, -1, "apptainer could not start the container: "+reason
		}
	}
	// TMPDIR and the ID let exec find these processes.
	env := []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + l.Tmp, "SHEAF_EXECUTION_ID=" + l.Start.GetExecution()}
	return &exec.Command{Argv: argv, Env: env, Finish: finish,
		Files: []uintptr{l.Stdio[0], l.Stdio[1], messages.Fd(), controlFD: control.Fd(), stderrFD: l.Stdio[2]}}, nil
}

// memoryFile returns a file that never reaches a disk: variables may hold secrets.
func memoryFile() (*os.File, error) {
	fd, err := unix.MemfdCreate(Name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a file in memory: %w", err)
	}
	return os.NewFile(uintptr(fd), Name), nil
}

func readMessage(f *os.File) string {
	b, _ := io.ReadAll(io.NewSectionReader(f, 0, maxMessage)) // it is in memory
	return strings.ToValidUTF8(string(b), "?")
}
