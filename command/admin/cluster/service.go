package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/packaging"
)

const (
	unitFile    = "/etc/systemd/system/sheaf.service"
	dropInFile  = unitFile + ".d/server.conf"
	enabledUnit = "/etc/systemd/system/multi-user.target.wants/sheaf.service"
	// ServiceConfigDir has the configuration of the service.
	ServiceConfigDir = "/etc/sheaf.d"
	// serverUser runs servers without tasks.
	serverUser = "sheaf"
)

// HasSystemd reports whether this process can install a service.
func HasSystemd() bool {
	_, err := os.Stat("/run/systemd/system")
	return os.Geteuid() == 0 && err == nil
}

// unitFiles returns the unit and its drop-ins, or only those if there is no unit.
func unitFiles() (unit string, dropIns []string) {
	dropIns, _ = filepath.Glob(unitFile + ".d/*.conf") // the pattern is valid
	for _, path := range []string{unitFile, "/lib/systemd/system/sheaf.service", "/usr/lib/systemd/system/sheaf.service"} {
		if exists(path) {
			return path, dropIns
		}
	}
	return "", dropIns
}

// setting returns the last value that some files of a unit give to a key.
func setting(key string, files ...string) (value string) {
	for _, file := range files {
		content, _ := os.ReadFile(file) // systemd reports that
		for line := range strings.Lines(string(content)) {
			if name, v, _ := strings.Cut(line, "="); strings.TrimSpace(name) == key {
				value = strings.TrimSpace(v)
			}
		}
	}
	return value
}

// ServiceUser returns the user of the service, or "" if its unit names none.
func ServiceUser() string {
	unit, dropIns := unitFiles()
	return setting("User", append([]string{unit}, dropIns...)...)
}

// Service is the systemd service as it should be.
type Service struct {
	RunsTasks bool     // otherwise it runs as its own user
	IsNew     bool     // this version writes its configuration, which an older one may misread
	Dirs      []string // its configuration and its data
	Restart   bool     // a running agent must read its files again
}

// Check returns an error if Start would leave a unit that cannot run this agent. It changes nothing.
func (s Service) Check() error {
	if content, err := os.ReadFile(dropInFile); err == nil && s.RunsTasks && string(content) != packaging.ServerDropIn &&
		setting("User", dropInFile) == serverUser {
		return exit.Usagef("%s runs the service as the user %s, who cannot run tasks\nremove that file", dropInFile, serverUser)
	}
	_, err := s.program()
	return err
}

// Start installs what is missing of the service, adapts its user, and starts it.
func (s Service) Start(ctx context.Context) error {
	program, err := s.program()
	if err != nil {
		return err
	}
	if err := installProgram(program); err != nil {
		return fmt.Errorf("install %s: %w", program, err)
	}
	if unit, _ := unitFiles(); unit == "" {
		if err := install(unitFile, []byte(strings.Replace(packaging.Unit, programs[0], program, 1)), 0o644); err != nil {
			return err
		}
	}
	formerUser := ServiceUser()
	if err := s.setUser(ctx); err != nil {
		return err
	}
	commands := [][]string{{"systemctl", "daemon-reload"}}
	if (s.Restart || ServiceUser() != formerUser) && IsServiceActive(ctx) {
		commands = append(commands, []string{"systemctl", "restart", "sheaf"})
	}
	return run(ctx, append(commands, []string{"systemctl", "enable", "--now", "sheaf"})...)
}

// setUser adds or removes the drop-in of a server without tasks, and gives the directories to the service's user.
func (s Service) setUser(ctx context.Context) error {
	chown := func(user string) []string { return append([]string{"chown", "-R", "-H", user + ":"}, s.Dirs...) }
	if s.RunsTasks {
		if content, _ := os.ReadFile(dropInFile); string(content) != packaging.ServerDropIn { // it is usually missing
			return nil
		}
		if err := run(ctx, chown("root")); err != nil {
			return err
		}
		return os.Remove(dropInFile)
	}
	if _, err := user.Lookup(serverUser); err != nil {
		if err := run(ctx, []string{"useradd", "--system", "--user-group", "--no-create-home", serverUser}); err != nil {
			return err
		}
	}
	if err := run(ctx, chown(serverUser)); err != nil {
		return err
	}
	return install(dropInFile, []byte(packaging.ServerDropIn), 0o644)
}

func run(ctx context.Context, commands ...[]string) error {
	for _, args := range commands {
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
