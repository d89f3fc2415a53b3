package containerexec

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/mount"
)

// checkedMount is a mount with no_symlinks, and the directory that the driver found at its source. Apptainer mounts by name and follows
// links, so init checks that the container has this very directory.
type checkedMount struct {
	Source, Target string
	Device, Inode  uint64
	ByEngine       bool // any mount of an engine, whose daemon may see other files
	isDir          bool
}

func newCheckedMount(m *driverpb.Mount) (checkedMount, error) {
	source, err := mount.OpenNoSymlinks(m.GetSource())
	if err != nil {
		return checkedMount{}, err
	}
	defer source.Close()
	var st unix.Stat_t
	err = unix.Fstat(int(source.Fd()), &st)
	return checkedMount{Source: m.GetSource(), Target: m.GetTarget(), Device: st.Dev, Inode: st.Ino}, err
}

// statMounts returns the checks for all mounts.
func (c *container) statMounts() (checked []checkedMount, _ error) {
	for _, m := range c.mounts {
		var st unix.Stat_t
		if err := unix.Stat(m.GetSource(), &st); err != nil {
			return nil, fmt.Errorf("mount %s: source %s: %w", m.GetTarget(), m.GetSource(), err)
		}
		checked = append(checked, checkedMount{Source: m.GetSource(), Target: m.GetTarget(), Device: st.Dev, Inode: st.Ino,
			isDir: st.Mode&unix.S_IFMT == unix.S_IFDIR})
	}
	return checked, nil
}

// checkAllMounts has init check that a container still has the files of the task.
func (c *container) checkAllMounts() error {
	checked, err := c.statMounts()
	c.task.Mounts = append(c.task.Mounts, checked...)
	return err
}

// verify runs in the container.
func (m checkedMount) verify() error {
	var st unix.Stat_t
	if err := unix.Stat(m.Target, &st); err != nil {
		return err
	}
	switch {
	case st.Dev == m.Device && st.Ino == m.Inode:
		return nil
	case m.ByEngine:
		return fmt.Errorf("the container has got another file than your %s", m.Source)
	}
	return mount.ReplacedError(m.Source)
}
