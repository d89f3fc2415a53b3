package power

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// diskSize is the size of the image, which is sparse. xfs needs 300 MiB.
const diskSize = 1 << 30

// ioctlShutdown is the ioctl that shuts a file system down, EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN.
const ioctlShutdown = 0x8004587d

// shutdownMode is the flag of the ioctl: how much the file system may still write.
type shutdownMode int

const (
	flushLog     shutdownMode = 1 // its journal: the power fails just after a commit
	flushNothing shutdownMode = 2 // nothing
)

// disk is a file system of its own.
type disk struct {
	t      testing.TB
	fsType string // "ext4" or "xfs"
	image  string
	dir    string // where it is mounted
	cuts   int
}

func newDisk(t testing.TB, kind string) *disk {
	t.Helper()
	dir := filepath.Join(harness.TempDir(t), kind)
	d := &disk{t: t, fsType: kind, image: dir + ".image", dir: dir}
	f, err := os.Create(d.image)
	if err == nil {
		err = errors.Join(f.Truncate(diskSize), f.Close(), os.Mkdir(d.dir, 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	d.run("mkfs."+kind, "-q", d.image)
	d.mount()
	t.Cleanup(d.unmount)
	return d
}

func (d *disk) run(program string, args ...string) {
	d.t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		d.t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
}

// replace mounts a copy of the image, as after a power failure. The image itself may stay in use, with its file system shut down: programs
// that create mount namespaces meanwhile, such as agents of other tests, keep their copy of the mount.
func (d *disk) replace() {
	d.t.Helper()
	d.unmount()
	d.cuts++
	old := d.image
	d.image = fmt.Sprintf("%s-%d.image", d.dir, d.cuts)
	d.run("cp", "--sparse=always", old, d.image)
	if err := os.Remove(old); err != nil {
		d.t.Fatal(err)
	}
	d.mount()
}

// mount mounts the image, which replays its journal.
func (d *disk) mount() {
	d.t.Helper()
	options := "loop"
	if d.fsType == "xfs" {
		options += ",nouuid" // the image that it was copied from may still be in use
	}
	d.run("mount", "-t", d.fsType, "-o", options, d.image, d.dir)
	var mounted, parent unix.Stat_t
	if err := errors.Join(unix.Stat(d.dir, &mounted), unix.Stat(filepath.Dir(d.dir), &parent)); err != nil || mounted.Dev == parent.Dev {
		d.t.Fatalf("%s is not mounted on %s (%v)", d.image, d.dir, err)
	}
}

// unmount waits until no process uses the file system, and unmounts it.
func (d *disk) unmount() {
	d.t.Helper()
	harness.WaitFor(d.t, d.dir+" is unmounted", func() bool {
		err := unix.Unmount(d.dir, 0)
		if err != nil && !errors.Is(err, unix.EBUSY) {
			d.t.Fatalf("unmount %s: %v", d.dir, err)
		}
		return err == nil
	})
}

// shutDown cuts the file system off from its disk. Later reads and writes fail.
func (d *disk) shutDown(mode shutdownMode) {
	d.t.Helper()
	f, err := os.Open(d.dir)
	if err != nil {
		d.t.Fatal(err)
	}
	defer f.Close()
	if err := unix.IoctlSetPointerInt(int(f.Fd()), ioctlShutdown, int(mode)); err != nil {
		d.t.Fatalf("shut %s down: %v", d.dir, err)
	}
}
