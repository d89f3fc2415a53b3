package containerd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/sheaf"
)

// tmpSize is the size of a container's /tmp without a directory on disk. It counts as the container's memory,
// and a lower memory limit takes precedence.
const tmpSize = "size=1g"

// make returns the spec of an execution's container. dir belongs to the driver.
func (t *template) make(conf config, e *execution, dir string) (*specs.Spec, error) {
	start := e.start
	spec, err := t.base(start, e.group, dir, mounts(start))
	if err != nil {
		return nil, err
	}
	spec.Process.Cwd = e.dir
	roomForShared(spec.Mounts, start)
	spec.Process.Args, spec.Process.Env = t.args(conf), t.env(spec.Hostname, start.GetEnv())
	if err := onlyText(slices.Concat(spec.Process.Args, spec.Process.Env)); err != nil {
		return nil, err
	}
	if err := addDevices(spec, start.GetDevices()); err != nil {
		return nil, err
	}
	if err := reaped(spec, dir); err != nil {
		return nil, err
	}
	return spec, own(start, spec.Process.User)
}

// onlyText refuses arguments and variables that a spec cannot hold, because its JSON is UTF-8.
func onlyText(all []string) error {
	for _, s := range all {
		if !utf8.ValidString(s) {
			return sheaf.Invalid.Errorf("a container of its own cannot be given %q, which is not UTF-8", s).WithField("config").
				WithHint(`set isolation = "run" in the job, or rename the file`)
		}
	}
	return nil
}

// base returns the spec of a container with these mounts and no program.
func (t *template) base(start *driverpb.Start, group, dir string, mounts []specs.Mount) (*specs.Spec, error) {
	spec, process, linux := t.spec, *t.spec.Process, *t.spec.Linux
	spec.Process, spec.Linux = &process, &linux
	linux.CgroupsPath = group
	linux.Resources = supported().limits(*linux.Resources, start)
	score := oomscore.Task() // otherwise containerd's, which may be below the agent's
	process.OOMScoreAdj = &score
	names, err := namesOf(start)
	if err != nil {
		return nil, err
	}
	named, err := names.mounts(dir)
	if err != nil {
		return nil, err
	}
	spec.Hostname = names.hostname
	spec.Mounts = slices.Concat(spec.Mounts, named, mounts) // the task's mounts may hide the name files
	if start.GetNetwork() == sheaf.NetworkHost {
		linux.Namespaces = slices.DeleteFunc(slices.Clone(linux.Namespaces), func(n specs.LinuxNamespace) bool {
			return n.Type == specs.NetworkNamespace
		})
	} else {
		linux.Sysctl = ownNetwork
	}
	return &spec, nil
}

// ownNetwork lets every user in a container with its own network listen on all ports and send pings, as other
// tools do.
var ownNetwork = map[string]string{
	"net.ipv4.ip_unprivileged_port_start": "0",
	"net.ipv4.ping_group_range":           "0 2147483647",
}

// usualShared is the size of /dev/shm in other tools, which have an option for a larger one.
const usualShared = 64 << 20

// roomForShared sets the size of /dev/shm to the task's memory limit; its content counts as memory.
func roomForShared(mounts []specs.Mount, start *driverpb.Start) {
	for i, m := range mounts {
		if m.Destination == "/dev/shm" && start.GetMemoryBytes() > usualShared {
			rest := slices.DeleteFunc(slices.Clone(m.Options), func(o string) bool { return strings.HasPrefix(o, "size=") })
			mounts[i].Options = append(rest, fmt.Sprintf("size=%d", start.GetMemoryBytes()))
		}
	}
}

func mounts(start *driverpb.Start) []specs.Mount {
	tmp := memoryTmp()
	if start.GetWorkDir() != "" {
		tmp = bind(tmpDir(start), "/tmp", false)
	}
	list := []specs.Mount{tmp}
	for _, m := range start.GetMounts() {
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

// tmpDir is the part of an execution's work directory that becomes its /tmp.
func tmpDir(start *driverpb.Start) string { return filepath.Join(start.GetWorkDir(), "tmp") }

// makeTmp creates the directory. As in any /tmp, every user of the container may write there, but no other
// user of the machine.
func makeTmp(start *driverpb.Start) error {
	if start.GetWorkDir() == "" {
		return nil
	}
	err := os.Chmod(start.GetWorkDir(), 0o700)
	if err == nil {
		err = os.Mkdir(tmpDir(start), 0o700)
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = os.Chmod(tmpDir(start), 0o777|os.ModeSticky)
	}
	if err != nil {
		return fmt.Errorf("make /tmp: %w", err)
	}
	return nil
}

// own gives the outputs and secrets to the image's user, who may have no capability to write elsewhere.
func own(start *driverpb.Start, user specs.User) error {
	if err := makeTmp(start); err != nil {
		return err
	}
	if user.UID == 0 {
		return nil
	}
	give := func(dir, target string) error {
		if err := os.Lchown(dir, int(user.UID), int(user.GID)); err != nil {
			return fmt.Errorf("give %s to the image's user: %w", target, err)
		}
		return nil
	}
	for _, m := range start.GetMounts() {
		if m.GetReadOnly() && !m.GetSecret() {
			continue
		}
		if err := give(m.GetSource(), m.GetTarget()); err != nil {
			return err
		}
		if !m.GetSecret() {
			continue
		}
		files, err := os.ReadDir(m.GetSource())
		if err != nil {
			return fmt.Errorf("give %s to the image's user: %w", m.GetTarget(), err)
		}
		for _, f := range files {
			if err := give(filepath.Join(m.GetSource(), f.Name()), m.GetTarget()); err != nil {
				return err
			}
		}
	}
	return nil
}

// explain turns runc's messages into ones that a user can act on.
func explain(err error) string {
	text := err.Error()
	for _, mark := range []string{"OCI runtime create failed: ", "runc create failed: ", "unable to start container process: "} {
		if i := strings.LastIndex(text, mark); i >= 0 {
			text = text[i+len(mark):]
		}
	}
	return strings.TrimSuffix(text, ": unknown")
}
