package harness

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// StartRemoteCluster starts a server and three clients with TLS and ACLs, for `agent run -on cluster`. The clients run as the user and
// group uid. They see an empty directory in place of home, where the test keeps the user's files. It needs root.
func StartRemoteCluster(t testing.TB, uid int, clientSettings string) (c *Cluster, home string) {
	t.Helper()
	home = TempDir(t)
	c = NewCluster(t,
		ClusterConfig{Servers: 1, Clients: 3, TLS: true, ACL: true, ClientSettings: "drivers = [\"exec\"]\n" + clientSettings})
	owned := []string{filepath.Dir(c.Config.Keys.CACert), c.Shared}
	for _, a := range c.Clients {
		owned = append(owned, a.dir)
		a.Prepare = func(cmd *exec.Cmd) {
			if err := os.Chown(a.ConfigFile, uid, uid); err != nil {
				t.Fatal(err)
			}
			script := fmt.Sprintf(`mount -t tmpfs -o ro none "$0" && exec setpriv --reuid %d --regid %[1]d --clear-groups "$@"`, uid)
			wrapped := exec.Command("unshare", append([]string{"--mount", "sh", "-c", script, home}, cmd.Args...)...)
			cmd.Path, cmd.Args, cmd.Dir = wrapped.Path, wrapped.Args, a.dir
		}
	}
	for _, dir := range owned {
		err := filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error { return os.Chown(name, uid, uid) })
		if err != nil {
			t.Fatal(err)
		}
	}
	c.Start()
	return c, home
}

// UserEnv returns the variables that point the command of any user at the cluster.
func (c *Cluster) UserEnv() []string {
	c.T.Helper()
	ca := filepath.Join(TempDir(c.T), "ca.pem")
	WriteFile(c.T, ca, ReadFile(c.T, c.Servers[0].CACert))
	return []string{"SHEAF_ADDR=" + c.Servers[0].Address, "SHEAF_CACERT=" + ca, "SHEAF_TOKEN=" + c.Token}
}
