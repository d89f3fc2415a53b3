package containerd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/sheaf"
)

// tmpSize is the size of a container's /tmp without a directory on disk. It counts as the container's memory,
// and a lower memory limit takes precedence.
const tmpSize = "size=1g"

// newSpec returns the spec of an execution's container. dir belongs to the driver.
func (t *template) newSpec(e *execution, dir string) (*specs.Spec, error) {
	start, conf := e.start, e.conf
	spec, err := t.baseSpec(start, conf, e.group, dir, mounts(e))
	if err != nil {
		return nil, err
	}
	spec.Process.Cwd = e.dir
	setShmSize(spec.Mounts, start)
	spec.Process.Args, spec.Process.Env = t.args(conf), t.env(spec.Hostname, start.GetEnv())
	if err := checkUTF8(slices.Concat(spec.Process.Args, spec.Process.Env)); err != nil {
		return nil, err
	}
	if err := addDevices(spec, start.GetDevices()); err != nil {
		return nil, err
	}
	if err := addReaper(spec, dir, start.GetAwaitBackground()); err != nil {
		return nil, err
	}
	return spec, chownMounts(e, spec.Process.User)
}

// checkUTF8 rejects arguments and variables that a spec cannot hold, because its JSON is UTF-8.
func checkUTF8(all []string) error {
	for _, s := range all {
		if !utf8.ValidString(s) {
			return sheaf.Invalid.Errorf("a container of its own cannot be given %q, which is not UTF-8", s).WithField("config").
				WithHint(`set isolation = "run" in the job, or rename the file`)
		}
	}
	return nil
}

// baseSpec returns the spec of a container with these mounts and no program.
func (t *template) baseSpec(start *driverpb.Start, conf config, group, dir string, mounts []specs.Mount) (*specs.Spec, error) {
	spec, process, linux := t.spec, *t.spec.Process, *t.spec.Linux
	spec.Process, spec.Linux = &process, &linux
	if conf.WritableRoot {
		allowWrites(&spec)
	}
	linux.CgroupsPath = group
	linux.Resources = kernelFeatures().limits(*linux.Resources, start)
	score := oomscore.Above(start.GetOomOffset()) // otherwise containerd's, which may be below the agent's
	process.OOMScoreAdj = &score
	names, err := newHostFiles(start)
	if err != nil {
		return nil, err
	}
	nameMounts, err := names.mounts(dir)
	if err != nil {
		return nil, err
	}
	spec.Hostname = names.hostname
	spec.Mounts = slices.Concat(spec.Mounts, nameMounts, mounts) // the task's mounts may hide the name files
	if start.GetNetwork() == sheaf.NetworkHost {
		linux.Namespaces = slices.DeleteFunc(slices.Clone(linux.Namespaces), func(n specs.LinuxNamespace) bool {
			return n.Type == specs.NetworkNamespace
		})
	} else {
		linux.Sysctl = privateNetworkSysctls
	}
	return &spec, nil
}

// privateNetworkSysctls lets every user in a container with its own network listen on all ports and send pings, as other
// tools do.
var privateNetworkSysctls = map[string]string{
	"net.ipv4.ip_unprivileged_port_start": "0",
	"net.ipv4.ping_group_range":           "0 2147483647",
}

// defaultShmSize is the size of /dev/shm in other tools, which have an option for a larger one.
const defaultShmSize = 64 << 20

// setShmSize sets the size of /dev/shm to the task's memory limit; its content counts as memory.
func setShmSize(mounts []specs.Mount, start *driverpb.Start) {
	for i, m := range mounts {
		if m.Destination == "/dev/shm" && start.GetMemoryBytes() > defaultShmSize {
			rest := slices.DeleteFunc(slices.Clone(m.Options), func(o string) bool { return strings.HasPrefix(o, "size=") })
			mounts[i].Options = append(rest, fmt.Sprintf("size=%d", start.GetMemoryBytes()))
		}
	}
}

func mounts(e *execution) (list []specs.Mount) {
	if dir := e.tmpDir(); dir != "" {
		list = append(list, bind(dir, "/tmp", false))
	} else if !e.conf.WritableRoot {
		list = append(list, memoryTmp())
	}
	for _, m := range e.start.GetMounts() {
		list = append(list, bind(m.GetSource(), m.GetTarget(), m.GetReadOnly()))
	}
	// A nested mount comes after its parent.
	slices.SortStableFunc(list, func(a, b specs.Mount) int { return strings.Compare(a.Destination, b.Destination) })
	return list
}

// memoryTmp returns the /tmp of a container without a directory on disk.
func memoryTmp() specs.Mount {
	return specs.Mount{Destination: "/tmp", Type: "tmpfs", Source: "tmpfs", Options: []string{"nosuid", "nodev", "mode=1777", tmpSize}}
}

// bind never includes mounts below the source: they would not be read-only.
func bind(source, target string, readOnly bool) specs.Mount {
	options := []string{"bind", "nosuid", "nodev", "rprivate"}
	if readOnly {
		options = append(options, "ro")
	}
	return specs.Mount{Destination: target, Type: "bind", Source: source, Options: options}
}

// tmpDir is the part of an execution's work directory that becomes its /tmp, or "" if none does.
func (e *execution) tmpDir() string {
	if e.start.GetWorkDir() == "" || e.conf.WritableRoot {
		return ""
	}
	return filepath.Join(e.start.GetWorkDir(), "tmp")
}

// createTmp creates the directory. As in any /tmp, every user of the container may write there, but no other
// user of the machine.
func createTmp(e *execution) error {
	if e.tmpDir() == "" {
		return nil
	}
	err := os.Chmod(e.start.GetWorkDir(), 0o700)
	if err == nil {
		err = os.Mkdir(e.tmpDir(), 0o700)
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = os.Chmod(e.tmpDir(), 0o777|os.ModeSticky)
	}
	if err != nil {
		return fmt.Errorf("create /tmp: %w", err)
	}
	return nil
}

// chownMounts gives the outputs and secrets to the image's user, who may have no capability to write elsewhere.
func chownMounts(e *execution, user specs.User) error {
	if err := createTmp(e); err != nil {
		return err
	}
	if user.UID == 0 {
		return nil
	}
	chown := func(dir, target string) error {
		if err := os.Lchown(dir, int(user.UID), int(user.GID)); err != nil {
			return fmt.Errorf("give %s to the image's user: %w", target, err)
		}
		return nil
	}
	for _, m := range e.start.GetMounts() {
		if m.GetReadOnly() && !m.GetSecret() && !m.GetOwned() {
			continue
		}
		if err := chown(m.GetSource(), m.GetTarget()); err != nil {
			return err
		}
		if m.GetTarget() == drivers.WorkspaceMount || m.GetOwned() {
			if err := chownTree(m.GetSource(), user); err != nil {
				return fmt.Errorf("give %s to the image's user: %w", m.GetTarget(), err)
			}
		}
		if !m.GetSecret() {
			continue
		}
		files, err := os.ReadDir(m.GetSource())
		if err != nil {
			return fmt.Errorf("give %s to the image's user: %w", m.GetTarget(), err)
		}
		for _, f := range files {
			if err := chown(filepath.Join(m.GetSource(), f.Name()), m.GetTarget()); err != nil {
				return err
			}
		}
	}
	return nil
}

// chownTree gives a user the directories and private files of a workspace. Files with more links are shared with other workspaces.
func chownTree(dir string, user specs.User) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	var walk func(name string) error
	walk = func(name string) error {
		info, err := root.Lstat(name)
		if err != nil {
			return err
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Uid != user.UID && (info.IsDir() || st.Nlink == 1) {
			err = root.Lchown(name, int(user.UID), int(user.GID))
		}
		if err != nil || !info.IsDir() {
			return err
		}
		f, err := root.Open(name)
		if err != nil {
			return err
		}
		names, err := f.Readdirnames(0)
		err = errors.Join(err, f.Close())
		for _, child := range names {
			err = errors.Join(err, walk(filepath.Join(name, child)))
		}
		return err
	}
	return walk(".")
}

// trimRuncError turns runc's messages into ones that a user can act on.
func trimRuncError(err error) string {
	data := err.Error()
	for _, prefix := range []string{"OCI runtime create failed: ", "runc create failed: ", "unable to start container process: "} {
		if i := strings.LastIndex(data, prefix); i >= 0 {
			data = data[i+len(prefix):]
		}
	}
	return strings.TrimSuffix(data, ": unknown")
}
