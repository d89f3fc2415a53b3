package client

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/client/executor"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/client/users"
	"github.com/sheaf-run/agent/drivers/containerexec"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/sheaf"
)

// hasUsers reports whether each namespace has its own user.
func (c Config) hasUsers() bool { return c.Users != users.Range{} }

// checkUsers returns an error if the users of namespaces would not take effect.
func (c Config) checkUsers() error {
	i := slices.IndexFunc(c.Drivers, func(d Driver) bool { return d.Name == "exec" })
	switch {
	case !c.hasUsers():
	case c.HideFiles != nil && !*c.HideFiles:
		return sheaf.Invalid.New("the users of namespaces never see the agent's files").WithField("client.exec.hide_files").
			WithHint("remove hide_files or users")
	case slices.ContainsFunc(c.Drivers, func(d Driver) bool { return d.Name == containerexec.Name }):
		return sheaf.Invalid.New("the driver apptainer cannot run tasks as other users, so they could read all namespaces' files").
			WithField("client.exec.users").WithHint("set client.drivers to a list without apptainer; containerd runs the same images")
	case i < 0:
	case os.Geteuid() != 0:
		return sheaf.Invalid.New("only root can run tasks as other users").WithField("client.exec.users").
			WithHint("start the agent as root, or remove users")
	case c.Drivers[i].InProcess:
		return sheaf.Invalid.New("tasks in place run as the user who started them").WithField("client.exec.users").WithHint("remove users")
	}
	return nil
}

// hidden returns the paths that jobs must not reach, the client's directory first, or nil if the client does not isolate tasks.
func (c *Client) hidden() []string {
	if !c.cfg.Isolate && !c.cfg.hasUsers() {
		return nil
	}
	paths := append([]string{c.dir}, c.cfg.Private...)
	// With Landlock, hiding a directory in /dev/shm would keep programs from creating shared memory.
	dir := secret.NewFiles(string(c.id)).Dir()
	breaksSharedMemory := os.Geteuid() != 0 && strings.HasPrefix(dir, "/dev/shm/")
	if dir != "" && !breaksSharedMemory {
		paths = append(paths, dir)
	}
	return paths
}

// isolation prepares the isolation of exec tasks, and adds it to the variables of their driver. No driver may have started yet.
func (c *Client) isolation() (i executor.Isolation, err error) {
	k := slices.IndexFunc(c.cfg.Drivers, func(d Driver) bool { return d.Name == "exec" && !d.InProcess })
	hidden := c.hidden()
	if k < 0 || hidden == nil {
		return i, nil
	}
	if hide := c.cfg.HideFiles; hide != nil && !*hide {
		c.cfg.Logger.Warn("exec tasks can read the agent's keys and the results of all namespaces", "reason", "hide_files is false",
			"remedy", `remove it, or run the agent as root with exec { users = "200000-200999" }`)
		return i, nil
	}
	c.cfg.Drivers = slices.Clone(c.cfg.Drivers)
	d := &c.cfg.Drivers[k]
	if isRootless := os.Geteuid() != 0; isRootless {
		i.SparesAdministrators = c.cfg.HideFiles == nil
		if dir, err := os.UserCacheDir(); err == nil { // tasks could not create it in a closed home
			_ = os.Mkdir(dir, 0o700) // usually it exists
		}
		i.ClosedDirs = c.closedDirs()
	}
	d.Env = append(slices.Clip(d.Env),
		exec.Isolation{Hidden: hidden, Users: c.cfg.hasUsers(), SparesAdministrators: i.SparesAdministrators}.Setting())
	i.Enabled = true
	if c.cfg.hasUsers() {
		syscall.Umask(syscall.Umask(0o022) & 0o022) // other users must be able to read what is staged for them
		i.Users, err = users.Open(filepath.Join(c.dir, "users.json"), c.cfg.Users)
	}
	return i, err
}

// closedDirs returns the directories in which tasks cannot create files, if Landlock hides the agent's.
func (c *Client) closedDirs() []string {
	return exec.Isolation{Hidden: c.hidden()}.ClosedDirs()
}

// warnExposed logs what the drivers cannot hide.
func (c *Client) warnExposed(drivers []sheaf.NodeDriver) {
	for _, d := range drivers {
		if exposed := d.Attributes[exec.ExposedAttribute]; exposed != "" {
			c.cfg.Logger.Warn("namespaces are not isolated from each other's exec tasks", "reason", exposed,
				"remedy", `run the agent as root with exec { users = "200000-200999" }, or set exec = "deny" in policies`)
		}
		if d.Attributes[sheaf.ExecIsolationAttribute] == "landlock" {
			if dirs := c.closedDirs(); len(dirs) > 0 {
				c.cfg.Logger.Warn("exec tasks cannot list these directories or create files directly in them", "directories", dirs,
					"reason", "they contain files of the agent, which Landlock hides", "hidden", c.hidden(),
					"remedy", "move the hidden files elsewhere, create what tasks need beforehand, or run the agent as root")
			}
		}
		if d.Name == containerexec.Name && c.hidden() != nil {
			c.cfg.Logger.Warn("apptainer tasks run as the agent's user, and can mount its files", "remedy", `set exec = "deny" in policies`)
		}
	}
}
