package containerexec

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
	"sync"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/drivers/internal/imageconfig"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// Paths in the container.
	initPath = "/run/sheaf-init"
	workPath = drivers.WorkspaceMount
	// gpuLibraries is where --nv puts the host's libraries.
	gpuLibraries = "/.singularity.d/libs"
	// maxMessage bounds the bytes of an error from Apptainer or from init.
	maxMessage = 2 << 10
	// usualUmask is that of all tasks but those that run in a user's own directory.
	usualUmask = 0o022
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

func (r runtime) Shutdown() { r.pool.shutdown() }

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
	return r.command(&container{Launch: l, conf: conf, img: img, program: program})
}

// command returns the command that has the driver's runtime run a container.
func (d *Driver) command(c *container) (*exec.Command, error) {
	if err := c.resolve(d.ociRuntime != "" || d.Engine != nil); err != nil {
		return nil, err
	}
	c.task.Umask = usualUmask
	if d.Local != nil && c.conf.WorkDir != "" {
		c.task.Umask = userUmask()
	}
	if c.Start.GetNetwork() != sheaf.NetworkHost && d.Engine == nil {
		if err := checkNetNamespaces(); err != nil {
			return nil, err
		}
	}
	if d.Engine != nil {
		c.addUserName(d.Engine)
	}
	if layout := d.poolLayout(c); layout != nil {
		if command, err := d.pool.command(d, c, layout); !errors.Is(err, errCannotLend) {
			return command, err
		}
	}
	return d.runtimeCommand(c)
}

// runtimeCommand returns the command that starts a new container.
func (d *Driver) runtimeCommand(c *container) (*exec.Command, error) {
	build := c.apptainerCommand
	if d.ociRuntime != "" {
		build = c.ociCommand
	} else if d.Engine != nil {
		build = func() (*exec.Command, error) { return c.engineCommand(d) }
	}
	command, err := build()
	if err != nil {
		c.removePrivateDir()
	}
	return command, err
}

// userUmask returns the umask of this process. The system call would change it for a moment.
var userUmask = sync.OnceValue(func() int {
	umask := usualUmask
	status, _ := os.ReadFile("/proc/self/status")
	if _, rest, ok := strings.Cut(string(status), "\nUmask:"); ok {
		_, _ = fmt.Sscanf(rest, "%o", &umask)
	}
	return umask
})

// apptainerCommand returns the command that has Apptainer run the container.
func (c *container) apptainerCommand() (*exec.Command, error) {
	// --pwd is the name of --cwd that versions before 1.3 know too.
	argv := []string{c.program, "--silent", "exec", "--contain", "--ipc", "--cleanenv", "--no-eval", "--no-umask", "--pwd", "/",
		"--no-mount", "home,tmp,cwd,hostfs"}
	if c.Start.GetNetwork() != sheaf.NetworkHost {
		argv = append(argv, "--net", "--network", "none")
	}
	if c.task.IsPooled { // so that init can kill all other processes
		argv = append(argv, "--pid", "--no-init")
	}
	if usesGPUs(c.Start) {
		argv = append(argv, "--nv")
	}
	if c.conf.WritableRoot { // --writable-tmpfs would end at 64 MiB
		if err := c.createPrivateDir(); err != nil {
			return nil, err
		}
		argv = append(argv, "--overlay", c.privateDir)
	}
	for _, m := range c.mounts {
		argv = append(argv, "--mount", mountSpec(m))
	}
	return c.newCommand(append(argv, c.img.root(), initPath, "plugin", InitName))
}

func usesGPUs(start *driverpb.Start) bool {
	return slices.ContainsFunc(start.GetDevices().GetNames(), func(name string) bool { return strings.HasPrefix(name, "nvidia.com/") })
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

// mountSpec returns the value of --mount, for Apptainer, Docker and Podman.
func mountSpec(m *driverpb.Mount) string {
	spec := "type=bind," + quote("source="+m.GetSource()) + "," + quote("destination="+m.GetTarget())
	if m.GetReadOnly() {
		spec += ",ro"
	}
	return spec
}

// quote quotes a field of --mount, which is CSV.
func quote(field string) string { return `"` + strings.ReplaceAll(field, `"`, `""`) + `"` }

// environment returns the image's variables, overridden by those of the task and of its devices.
func (c *container) environment() (env []string) {
	start, defaults := c.Start, c.img.config.Env
	if c.conf.Shell && !c.conf.WritableRoot { // the home that the image names is read-only
		defaults = append(slices.Clip(defaults), "HOME=/tmp")
	}
	values := map[string]string{"PATH": localexec.DefaultPath, "HOME": "/tmp"}
	for _, v := range slices.Concat(defaults, start.GetEnv(), start.GetDevices().GetEnv()) {
		name, value, _ := strings.Cut(v, "=")
		values[name] = value
	}
	if usesGPUs(start) {
		values["LD_LIBRARY_PATH"] = strings.TrimPrefix(values["LD_LIBRARY_PATH"]+":"+gpuLibraries, ":")
	}
	for name, value := range values {
		env = append(env, name+"="+value)
	}
	slices.Sort(env)
	return env
}

// newCommand gives the runtime the descriptors that [InitMain] expects. Its own stderr is a file in memory, so that its warnings stay out
// of the task's log.
func (c *container) newCommand(argv []string) (*exec.Command, error) {
	control, err := memoryFile()
	if err != nil {
		return nil, err
	}
	messages, err := memoryFile()
	if err == nil {
		_, err = control.WriteString(pending)
	}
	if err == nil {
		err = gob.NewEncoder(control).Encode(c.task)
	}
	if err != nil {
		_, _ = control.Close(), messages.Close() // messages may be nil
		return nil, fmt.Errorf("pass the command to the container: %w", err)
	}
	finish := func(x *driverpb.Exited) {
		defer control.Close()
		defer messages.Close()
		defer c.removePrivateDir()
		defer imageconfig.ExplainCollecting(x, c.imageDir)
		switch state := readMessage(control); {
		case state == "", x.GetNotStarted():
		case !strings.HasPrefix(state, pending):
			x.NotStarted, x.ExitCode, x.Error = true, -1, state
		case x.GetSignal() == "" && !x.GetOutOfMemory():
			reason := cmp.Or(strings.Join(strings.Fields(readMessage(messages)), " "), fmt.Sprint("exit code ", x.GetExitCode()))
			x.NotStarted, x.ExitCode, x.Error = true, -1, path.Base(c.program)+" could not start the container: "+reason
		}
	}
	return &exec.Command{Argv: argv, Env: c.runtimeEnv(), Finish: finish,
		Files: []uintptr{c.Stdio[0], c.Stdio[1], messages.Fd(), controlFD: control.Fd(), stderrFD: c.Stdio[2]}}, nil
}

// runtimeEnv returns the variables of the runtime's own processes. TMPDIR and the ID let exec find these.
func (c *container) runtimeEnv() []string {
	return []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + c.Tmp, "SHEAF_EXECUTION_ID=" + c.Start.GetExecution(), minHeap}
}

// minHeap lets the heap of runc and of init grow to 16 MB before Go collects garbage. Init allocates 5 MB while it starts, and two
// collections would take a third of its CPU time. The task has an environment of its own.
const minHeap = "GOGC=400"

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
