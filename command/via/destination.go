package via

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// maxNameBytes limits the part of a mirror's name that comes from its directory.
const maxNameBytes = 40

// destination is the value of -via.
type destination struct {
	typed string
	login string // [USER@]HOST[:PORT]
	base  string // of the mirrors; "" for the default
}

func parseDestination(value string) (destination, error) {
	d := destination{typed: value, login: value}
	if login, dir, ok := strings.Cut(value, ":/"); ok {
		d.login, d.base = login, path.Clean("/"+dir)
	}
	if sheaf.CheckSSHHosts([]string{d.login}) != nil || strings.Contains(d.login, ",") || strings.Contains(value, "://") {
		return d, exit.Usagef("-via %q: invalid host\nwrite one [USER@]HOST[:PORT][:/DIR]; other options belong in ~/.ssh/config", value)
	}
	return d, nil
}

// spareCache returns where the host may keep the agent if its home is full.
func (d destination) spareCache() string {
	if d.base == "" {
		return ""
	}
	return path.Join(d.base, ".agents")
}

// workingDir returns the working directory without links, so that all paths to it have one mirror.
func workingDir() (string, error) {
	dir, err := os.Getwd()
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return "", fmt.Errorf("find the working directory: %w", err)
	}
	return dir, nil
}

// checkDir rejects a directory that nobody means to copy: the home directory, and those above it.
func checkDir(dir string) error {
	home, _ := os.UserHomeDir() // without one, only the root is rejected
	home, _ = filepath.EvalSymlinks(home)
	below, err := filepath.Rel(dir, home)
	if filepath.Dir(dir) == dir || err == nil && filepath.IsLocal(below) {
		return exit.Usagef("-via would copy all of %q to the host\nrun the command in the directory of your project", dir)
	}
	return nil
}

var unusualInName = lazy.Regexp(`[^A-Za-z0-9_]+`)

// mirrorName returns the name of the mirror of a directory of this machine, given its origin.
func mirrorName(dir string) (string, error) {
	machine, err := machineID()
	if err != nil {
		return "", fmt.Errorf("identify this machine: %w", err)
	}
	name := strings.Trim(unusualInName.ReplaceAllString(filepath.Base(dir), "-"), "-")
	sum := sha256.Sum256([]byte(machine + "\x00" + dir))
	return strings.TrimPrefix(fmt.Sprintf("%.*s-%x", maxNameBytes, name, sum[:6]), "-"), nil
}

// machineID identifies this machine. Its name would not do, because that of a laptop changes with the network. Machines that share a
// home differ in the ID of their system.
func machineID() (string, error) {
	dir, err := statedir.Subdir("via")
	if err != nil {
		return "", err
	}
	// A directory's entry is created atomically, with its name as the content.
	name := filepath.Join(dir, "machine")
	entries, err := os.ReadDir(name)
	if errors.Is(err, fs.ErrNotExist) {
		draft := filepath.Join(dir, rand.Text())
		if err := os.MkdirAll(filepath.Join(draft, rand.Text()), 0o700); err != nil {
			return "", err
		}
		if os.Rename(draft, name) != nil { // another command was first
			_ = os.RemoveAll(draft)
		}
		entries, err = os.ReadDir(name)
	}
	if err != nil || len(entries) == 0 {
		return "", errors.Join(fmt.Errorf("%s is damaged: remove it", name), err)
	}
	system, _ := os.ReadFile("/etc/machine-id") // only Linux has it
	return entries[0].Name() + string(system), nil
}
