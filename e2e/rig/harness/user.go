package harness

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// nobody is the user and group of an ordinary user, if the tests run as root.
const nobody = 65534

// User is the user of an agent. Without root, its tasks have no mounts and no cgroups, and can see its files.
type User struct{ IsRoot bool }

// EachUser runs a test with root and without, concurrently.
func EachUser(t *testing.T, test func(*testing.T, User)) {
	t.Run("as root", func(t *testing.T) {
		t.Parallel()
		needs.Root(t)
		test(t, User{IsRoot: true})
	})
	t.Run("without root", func(t *testing.T) {
		t.Parallel()
		test(t, User{})
	})
}

// isOther reports whether the user differs from that of the test.
func (u User) isOther() bool { return !u.IsRoot && os.Geteuid() == 0 }

// RunAs makes a command run as the user.
func (u User) RunAs(cmd *exec.Cmd) {
	if u.isOther() {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
}

// Own gives files and directories to the user, with all that is below them.
func (u User) Own(t testing.TB, paths ...string) {
	t.Helper()
	if !u.isOther() {
		return
	}
	for _, path := range paths {
		chown := func(name string, _ fs.DirEntry, _ error) error { return os.Lchown(name, nobody, nobody) }
		if err := filepath.WalkDir(path, chown); err != nil {
			t.Fatal(err)
		}
	}
}

// TempDir returns a new directory in which the user may create files.
func (u User) TempDir(t testing.TB) string {
	t.Helper()
	dir := TempDir(t)
	u.Own(t, dir)
	return dir
}

// Adopt makes an agent run as the user, from its next start on. Its home is the directory that has its data directory.
func (u User) Adopt(a *Agent) *Agent {
	prepare := a.Prepare
	a.Prepare = func(cmd *exec.Cmd) {
		u.Own(a.T, a.dir)
		u.RunAs(cmd)
		cmd.Dir, cmd.Env = a.dir, append(cmd.Env, "HOME="+a.dir)
		if prepare != nil {
			prepare(cmd)
		}
	}
	return a
}

// NewClient is [Cluster.NewClient] for a client that runs as the user, and whose tasks may write to the cluster's Shared.
func (u User) NewClient(c *Cluster, name string) *Agent {
	a := u.Adopt(c.NewClient(name))
	u.Own(c.T, c.Shared)
	if keys := c.Config.Keys; keys != nil {
		u.Own(c.T, filepath.Dir(keys.CACert))
	}
	return a
}
