package cluster

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/packaging"
)

const (
	unitFile   = "/etc/systemd/system/sheaf.service"
	dropInFile = unitFile + ".d/server.conf"
	// unitProgram is where the unit expects the binary.
	unitProgram = "/usr/local/bin/agent"
	// serverUser runs servers without tasks.
	serverUser = "sheaf"
)

// HasSystemd reports whether this process can install a service.
func HasSystemd() bool {
	_, err := os.Stat("/run/systemd/system")
	return os.Geteuid() == 0 && err == nil
}

// StartService installs what is missing of the service, and starts it. A server without tasks runs as its own user, who gets dirs.
func StartService(ctx context.Context, runsTasks bool, dirs ...string) error {
	if !slices.ContainsFunc([]string{unitFile, "/lib/systemd/system/sheaf.service", "/usr/lib/systemd/system/sheaf.service"}, exists) {
		if err := installProgram(); err != nil {
			return fmt.Errorf("install %s: %w", unitProgram, err)
		}
		if err := install(unitFile, []byte(packaging.Unit), 0o644); err != nil {
			return err
		}
	}
	var commands [][]string
	if !runsTasks {
		if _, err := user.Lookup(serverUser); err != nil {
			commands = append(commands, []string{"useradd", "--system", "--user-group", "--no-create-home", serverUser})
		}
		commands = append(commands, append([]string{"chown", "-R", "-H", serverUser + ":"}, dirs...))
		if err := install(dropInFile, []byte(packaging.ServerDropIn), 0o644); err != nil {
			return err
		}
	}
	for _, args := range append(commands, []string{"systemctl", "daemon-reload"}, []string{"systemctl", "enable", "--now", "sheaf"}) {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
		}
	}
	return nil
}

// IsServiceActive reports whether the service runs, or is being restarted.
func IsServiceActive(ctx context.Context) bool {
	out, err := exec.CommandContext(ctx, "systemctl", "is-active", "sheaf").Output()
	return err == nil || strings.TrimSpace(string(out)) == "activating"
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// installProgram copies this binary to where the unit expects it. A confined server could not read it in a home.
func installProgram() error {
	if exists(unitProgram) {
		return nil
	}
	self, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer func() { _ = self.Close() }()
	content, err := io.ReadAll(self)
	if err != nil {
		return err
	}
	return install(unitProgram, content, 0o755)
}

// install creates a file with its final mode, unless it exists.
func install(path string, content []byte, mode os.FileMode) error {
	if exists(path) {
		return nil
	}
	part := path + ".part"
	err := durable.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = durable.WriteFile(part, content)
	}
	if err == nil {
		err = os.Chmod(part, mode)
	}
	if err == nil {
		err = durable.Rename(part, path)
	}
	return err
}
