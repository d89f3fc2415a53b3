//go:build linux

package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/sheaf-run/agent/client"
)

// plugins returns the drivers of the plugin directory. The directory and its parents must belong to root or the agent's
// user, and nobody else may write to them, because changing a plugin means controlling the agent.
func (c *ClientConfig) plugins() ([]client.Driver, error) {
	var list []client.Driver
	for _, p := range c.Plugins {
		path := filepath.Join(c.PluginDir, p.Name)
		if err := checkPluginFile(path); err != nil {
			return nil, pluginError(p.Name, err.Error(),
				"make root the owner of the file and its directories, and the only one who can write to them: chown root, chmod go-w")
		}
		sum, err := p.checksum()
		if err != nil {
			return nil, err
		}
		list = append(list, client.Driver{Name: p.Name, Command: []string{path}, Checksum: sum, Options: p.Config})
	}
	return list, nil
}

// checkPluginFile returns an error if others could replace a program's file or a directory above it.
func checkPluginFile(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("there is no file %s", path)
	}
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Mode().Perm()&0o111 == 0 {
		return fmt.Errorf("%s is not an executable file", path)
	}
	for current := path; ; current = filepath.Dir(current) {
		info, err := os.Lstat(current)
		if err != nil {
			return err
		}
		if current != path && !info.IsDir() {
			return fmt.Errorf("%s is not a directory", current)
		}
		owner, ok := info.Sys().(*syscall.Stat_t)
		if !ok || owner.Uid != 0 && int(owner.Uid) != os.Geteuid() {
			return fmt.Errorf("%s does not belong to root", current)
		}
		// In a sticky directory such as /tmp, only owners can replace their files. The plugin directory itself must not
		// be shared even so.
		shared := info.Mode().Perm()&0o022 != 0
		if shared && (info.Mode()&fs.ModeSticky == 0 || current == filepath.Dir(path) || current == path) {
			return fmt.Errorf("other users can write to %s", current)
		}
		if current == "/" {
			return nil
		}
	}
}
