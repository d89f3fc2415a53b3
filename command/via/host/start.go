package host

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"github.com/sheaf-run/agent/resume/localrun"
)

// The variables through which a command passes the login shell. The last step removes them.
const (
	agentVariable  = "SHEAF_VIA_AGENT"
	recordVariable = "SHEAF_VIA_RECORD"
	valuesVariable = "SHEAF_VIA_VALUES" // those of -env, which the shell's startup files must not replace
)

// systemdTimeout limits a question to systemd.
const systemdTimeout = 5 * time.Second

// start creates the record of a command, and starts its supervisor in a session of its own.
func (s server) start(request startRequest, stdin io.Reader) (err error) {
	c, records := storedCommand{Command: request.Command, Dir: s.dir}, s.runsDir()
	if c.IsQuery {
		records = s.queries
		if _, err := os.Stat(s.dir); err != nil {
			c.Dir = s.queries
		}
	}
	r := record(filepath.Join(records, c.ID))
	if r.has(commandFile) {
		return nil
	}
	s.prune(records)
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err = r.create(c, stdin, request.StdinBytes); err == nil {
		words := []string{self, commandName, "supervise"}
		if !c.IsQuery {
			words = append(r.outlastLogout(), words...)
			reserve(s.state).fill()
		}
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Dir, cmd.SysProcAttr = "/", localrun.NewSession()
		cmd.Env = append(os.Environ(), agentVariable+"="+self, recordVariable+"="+string(r),
			valuesVariable+"="+hex.EncodeToString([]byte(strings.Join(request.Env, "\x00"))))
		if err = cmd.Start(); err == nil {
			go func() { _ = cmd.Wait() }() // a zombie would seem alive
			return nil
		}
	}
	return errors.Join(fmt.Errorf("start the command: %w", err), os.RemoveAll(string(r)))
}

// outlastLogout returns what must precede a command where logind kills the processes of a login at its end. The user's own systemd takes
// it, and that itself ends with the last login unless the user lingers.
func (r record) outlastLogout() (prefix []string) {
	if os.Getenv("XDG_SESSION_ID") == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), systemdTimeout)
	defer cancel()
	kills, _ := exec.CommandContext(ctx, "busctl", "get-property", "org.freedesktop.login1", "/org/freedesktop/login1",
		"org.freedesktop.login1.Manager", "KillUserProcesses").Output() // without an answer, there is no logind
	if strings.TrimSpace(string(kills)) != "b true" {
		return nil
	}
	prefix = []string{"systemd-run", "--user", "--scope", "--quiet"}
	if exec.CommandContext(ctx, prefix[0], append(prefix[1:], "true")...).Run() != nil {
		prefix = nil
	}
	if prefix == nil || !lingers() {
		r.report("warning: the host ends this run when its login ends, because logind has KillUserProcesses=yes\n" +
			"for later runs, run this there once: loginctl enable-linger")
	}
	return prefix
}

func lingers() bool {
	u, err := user.Current()
	if err == nil {
		_, err = os.Stat(filepath.Join("/var/lib/systemd/linger", u.Username))
	}
	return err == nil
}

// report adds a message to the stderr of the record's command. There is no other place for an error of that.
func (r record) report(message string) {
	if f, err := os.OpenFile(r.path(localrun.StderrFile), os.O_WRONLY|os.O_APPEND, 0); err == nil {
		_, _ = fmt.Fprintln(f, message)
		_ = f.Close()
	}
}
