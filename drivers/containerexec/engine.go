package containerexec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	osexec "os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/internal/engine"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/subpath"
)

// Docker and Podman only create the container. Its init connects to a mounted socket, and receives there the descriptors that runc would
// pass (relay.go). So arguments, variables, streams and exit codes never pass through the engine. Init exits when the socket closes, and
// `run --rm` then removes the container, also after this process was killed.

// waitScript runs the engine's command. To stop waiting for a slow engine, the driver kills only this shell: killing the command could
// leave a container that was created and never started, which --rm does not remove.
const waitScript = `"$@"; exit $?`

// sameFilesHint follows the errors of an engine that cannot mount a path.
const sameFilesHint = "the engine must see your files, $TMPDIR and Sheaf's binary at the same paths as you: " +
	"one on another machine, in a virtual machine, in a snap or outside of your container does not"

// engineCommand returns the command that has Docker or Podman run the container.
func (c *container) engineCommand(d *Driver) (*exec.Command, error) {
	if len(c.Start.GetDevices().GetNames()) > 0 {
		return nil, fmt.Errorf("a container gets no GPUs or other devices from %s: install Apptainer", d.Engine.Program)
	}
	program, err := osexec.LookPath(d.Engine.Program)
	if err != nil {
		return nil, err
	}
	if err := c.createPrivateDir(); err != nil {
		return nil, err
	}
	c.task.Supervise, c.task.AwaitBackground, c.task.MemoryLimit = true, c.Start.GetAwaitBackground(), c.MemoryLimit
	c.task.BackgroundTimeoutMs = c.Start.GetBackgroundTimeoutMs()
	if !d.Engine.IsPodman {
		c.handleVolumes()
	}
	socket := filepath.Join(c.privateDir, "socket")
	mounts, err := c.engineMounts()
	if err != nil {
		return nil, err
	}
	mounts = append(mounts, "--mount", mountSpec(&driverpb.Mount{Source: socket, Target: socketPath}))
	if m, dir := findMount(c.mounts, c.task.Dir); m != nil && !m.GetReadOnly() {
		_ = os.MkdirAll(dir, 0o755) // otherwise a daemon creates it, as root
	}
	argv := slices.Concat([]string{"/bin/sh", "-c", waitScript, "sh", program, "run"}, c.engineFlags(d.Engine), c.engineUser(d.Engine),
		mounts, []string{c.img.engineID, "plugin", InitName})
	command, err := c.newCommand(argv)
	if err != nil {
		return nil, err
	}
	finish, messages := command.Finish, command.Files[unix.Stderr]
	r, err := startRelay(socket, []uintptr{command.Files[controlFD], c.Stdio[2], c.Stdio[0], c.Stdio[1]}, c.Kill, &d.lastStart)
	if err != nil {
		finish(&driverpb.Exited{NotStarted: true})
		return nil, fmt.Errorf("create the container's socket: %w", err)
	}
	return &exec.Command{Argv: argv, Env: os.Environ(), Files: []uintptr{messages, messages, messages}, Signal: r.signal, Probe: r.probe,
		Finish: func(x *driverpb.Exited) {
			r.finish(x, d.Engine.Program)
			finish(x)
			if x.GetNotStarted() {
				x.Signal = "" // init has exited without a report
				if strings.Contains(strings.ToLower(x.GetError()), "mount") {
					x.Error += "; " + sameFilesHint
				}
			}
		}}, nil
}

func (c *container) engineFlags(e *engine.Engine) []string {
	var machine unix.Sysinfo_t
	_ = unix.Sysinfo(&machine) // a size of 0 is the engine's default
	network := "none"
	if c.Start.GetNetwork() == sheaf.NetworkHost {
		network = "host"
	}
	shared := uint64(machine.Totalram) * uint64(machine.Unit) / 2 //nolint:unconvert // it has 32 bits on some machines
	flags := []string{"--rm", "--pull=never", "--log-driver=none", "--no-healthcheck", "--init=false", "--cap-drop=all",
		"--userns=host", "--uts=host", "--ipc=private", "--network=" + network, fmt.Sprint("--shm-size=", shared),
		"--security-opt=label=disable", // with SELinux, the alternative is to relabel the user's files
		"--label=run.sheaf/execution=" + c.Start.GetExecution(), "--env=" + socketVariable + "=" + socketPath, "--entrypoint=" + initPath}
	if c.task.Dir != path.Clean("/"+c.img.config.WorkingDir) { // Podman creates a missing one only for the image
		flags = append(flags, "--workdir="+c.task.Dir)
	}
	if !c.conf.WritableRoot {
		flags = append(flags, "--read-only", "--tmpfs=/run:exec,mode=1777")
	}
	if e.IsPodman {
		flags = append(flags, "--image-volume=ignore", "--pid=private")
	} else if name, err := os.Hostname(); err == nil && network == "none" { // Podman does this by itself
		flags = append(flags, "--add-host="+name+":127.0.1.1")
	}
	return flags
}

// engineUser returns the flags that make the task the user, and tells init what is left to do for that. An engine gives capabilities only
// to root, so an init that needs any starts as root, and makes the task the user.
func (c *container) engineUser(e *engine.Engine) (flags []string) {
	var capabilities []string
	if c.conf.WritableRoot { // the image's files belong to others
		capabilities, c.task.MayWriteAll = []string{"dac_override"}, true
	} else if len(c.task.Volumes) > 0 {
		capabilities = []string{"chown", "dac_override", "fowner"}
	}
	user := "0:0"
	groups, _ := os.Getgroups() // the task then has none
	switch uid, gid := os.Geteuid(), os.Getegid(); {
	case e.IsRootless && e.IsPodman && !e.IsService:
		flags = append(flags, "--group-add=keep-groups")
	case e.IsRootless:
	case len(capabilities) > 0 && uid != 0:
		capabilities = append(capabilities, "setuid", "setgid", "kill")
		c.task.User = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		for _, group := range groups {
			c.task.User.Groups = append(c.task.User.Groups, uint32(group))
		}
	default:
		user = fmt.Sprintf("%d:%d", uid, gid)
		for _, group := range groups {
			flags = append(flags, "--group-add="+strconv.Itoa(group))
		}
	}
	for _, name := range capabilities {
		flags = append(flags, "--cap-add="+name)
	}
	return append(flags, "--user="+user)
}

// addUserName sets USER: the image has no account with the user's ID, so Python's getpass would fail.
func (c *container) addUserName(e *engine.Engine) {
	hasName := slices.ContainsFunc(c.task.Env, func(v string) bool { return strings.HasPrefix(v, "USER=") })
	if !e.IsRootless && os.Geteuid() != 0 && !hasName {
		c.task.Env = append(c.task.Env, "USER="+cmp.Or(os.Getenv("USER"), "sheaf"))
	}
}

// handleVolumes keeps a write from ending in a VOLUME of the image, which Docker removes with the container. Docker can neither omit such
// a volume nor mount it read-only. One that would hide a part of the task's own files is replaced by that part. Init protects the others.
func (c *container) handleVolumes() {
	for _, volume := range slices.Sorted(maps.Keys(c.img.config.Volumes)) {
		volume = path.Clean("/" + volume)
		parent, source := findMount(c.mounts, volume)
		switch {
		case parent == nil && !subpath.Within(volume, "/run"):
			c.task.Volumes = append(c.task.Volumes, volume)
		case parent != nil && parent.GetTarget() != volume:
			if !parent.GetReadOnly() {
				_ = os.MkdirAll(source, 0o755) // engineMounts reports it
			}
			c.mounts = append(c.mounts, &driverpb.Mount{Source: source, Target: volume, ReadOnly: parent.GetReadOnly()})
			slices.SortFunc(c.mounts, func(a, b *driverpb.Mount) int { return strings.Compare(a.GetTarget(), b.GetTarget()) })
		}
	}
}

// findMount returns the innermost of the sorted mounts that has a path of the container, and that path on the host.
func findMount(mounts []*driverpb.Mount, target string) (_ *driverpb.Mount, source string) {
	for _, m := range slices.Backward(mounts) {
		if subpath.Within(target, m.GetTarget()) {
			return m, filepath.Join(m.GetSource(), strings.TrimPrefix(target, m.GetTarget()))
		}
	}
	return nil, ""
}

// engineMounts returns the flags for the mounts, and has init check each: a daemon that sees other files than the user would otherwise run
// the task on those.
func (c *container) engineMounts() (flags []string, _ error) {
	checked, err := c.statMounts()
	if err != nil {
		return nil, err
	}
	for i, m := range c.mounts {
		checked[i].ByEngine = true
		c.task.Mounts = append(c.task.Mounts, checked[i])
		// The user could not remove a mount point that a daemon has created in another mount.
		if parent, point := findMount(c.mounts[:i], m.GetTarget()); parent != nil {
			if err := createMountPoint(point, checked[i].isDir); err != nil {
				return nil, fmt.Errorf("mount %s: %w", m.GetTarget(), err)
			}
		}
		flags = append(flags, "--mount", mountSpec(m)) // -v would create a missing source
	}
	return flags, nil
}

// createMountPoint creates a directory or an empty file, unless the path exists.
func createMountPoint(path string, isDir bool) error {
	if _, err := os.Lstat(path); err == nil {
		return nil
	}
	if isDir {
		return os.MkdirAll(path, 0o755)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}

// engineImage returns an image of the engine. Its identity is its digest.
func engineImage(ctx context.Context, e *engine.Engine, ref, pinned string) (*image, error) {
	img, err := e.Image(ctx, ref)
	if err == nil && pinned != "" && pinned != img.Identity && pinned != img.ID { // the run began in an earlier command
		err = sheaf.Invalid.Errorf("it is %s now, and the run began with %s", img.ID, pinned).WithField("config.image").
			WithHint("submit the job again")
	}
	if _, isClassified := errors.AsType[*sheaf.Error](err); err != nil && !isClassified {
		err = sheaf.Unavailable.New(err.Error())
	}
	if err != nil {
		return nil, err
	}
	e.Hold(ctx, img)
	return &image{digest: cmp.Or(pinned, img.Identity), engineID: img.ID, config: img.Config}, nil
}
