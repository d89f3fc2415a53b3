package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// connectTimeout limits TCP and the greeting of the SSH server, unless the user's configuration has a limit.
	connectTimeout = 10 * time.Second
	// masterIdleTimeout is how long a master connection outlives its last session, unless the user's configuration has a time.
	masterIdleTimeout = time.Minute
	// sshFailed is the exit code for the errors of ssh itself.
	sshFailed = 255
)

// hostFacts is what the shell on a host reports.
type hostFacts struct{ system, machine, path string }

// login starts a shell on a host. Logins run concurrently, except those that may need the terminal. A first attempt without prompts finds
// out which do. But OpenSSH 9.8 and later count its failure against the user, so a single host gets none.
func (c *Connector) login(ctx context.Context, host string, mayPrompt bool) (*Connection, hostFacts, error) {
	if host == LocalHost {
		cmd := exec.Command("sh")
		detach(cmd)
		return startShell(ctx, cmd, attendant{})
	}
	if _, err := exec.LookPath("ssh"); err != nil {
		return nil, hostFacts{}, errors.New("ssh is not installed on this machine")
	}
	destination := sshDestination(host)
	config := readSSHConfig(ctx, destination)
	show := func(message string) {
		if c.OnMessage != nil {
			c.OnMessage(message)
		}
	}
	timeout := config.connectTimeout()
	limit := []string{"-o", fmt.Sprintf("ConnectTimeout=%.0f", timeout.Seconds())}
	attempt := func(more []string) (*Connection, hostFacts, error) {
		return startShell(ctx, sshCommand(config.options(), more, destination), attendant{show: show})
	}
	switch {
	case mayPrompt && config.hasProxy(): // BatchMode does not reach the login to a jump host, and a timeout would run while the user types
	case mayPrompt && c.HasOneHost:
		return attempt(limit)
	default:
		began := time.Now()
		conn, facts, err := attempt(append([]string{"-o", "BatchMode=yes"}, limit...))
		exit, exited := errors.AsType[*exitError](err)
		rejected := exited && exit.code == sshFailed && time.Since(began) < timeout
		if !rejected || !mayPrompt {
			return conn, facts, err
		}
	}
	c.prompt.Lock()
	defer c.prompt.Unlock()
	if err := ctx.Err(); err != nil {
		return nil, hostFacts{}, err
	}
	conn, facts, err := attempt(nil)
	if err == nil {
		conn.mayHavePrompted = true
	}
	return conn, facts, err
}

func canPrompt() bool {
	tty, err := os.Open(Terminal)
	if err == nil {
		_ = tty.Close() // not used
	}
	return err == nil || os.Getenv("SSH_ASKPASS") != ""
}

// sshDestination returns the last arguments of ssh for [USER@]HOST[:PORT]. An IPv6 address needs brackets only before a port.
func sshDestination(host string) []string {
	at := strings.LastIndexByte(host, '@') + 1
	user, address := host[:at], host[at:]
	name, port, err := net.SplitHostPort(address)
	if err != nil {
		return []string{"--", user + strings.Trim(address, "[]")}
	}
	return []string{"-p", port, "--", user + name}
}

// sshCommand returns the command that starts a shell. The remote command is a word that every login shell understands.
func sshCommand(options, more, destination []string) *exec.Cmd {
	cmd := exec.Command("ssh", slices.Concat(options, more, destination, []string{"sh"})...)
	shield(cmd)
	return cmd
}

// startShell starts a command that runs a shell, and defines the functions of bootstrap.sh in it.
func startShell(ctx context.Context, cmd *exec.Cmd, a attendant) (*Connection, hostFacts, error) {
	conn, err := startConnection(cmd)
	if err != nil {
		return nil, hostFacts{}, err
	}
	var facts hostFacts
	finish := a.attend(conn)
	err = conn.during(ctx, func() error {
		reply, err := conn.request(strings.NewReader(bootstrap + `reply "$(uname -s) $(uname -m) $PATH"` + "\n"))
		if err = cmp.Or(finish(ctx, err == nil), err); err != nil {
			return err
		}
		facts.system, reply, _ = strings.Cut(reply, " ")
		facts.machine, facts.path, _ = strings.Cut(reply, " ")
		return nil
	})
	return conn, facts, err
}

// sshConfig has the settings that ssh would use for a host, by their names in lower case.
type sshConfig map[string]string

// readSSHConfig has ssh evaluate the user's and the site's configuration. If that fails, the login reports why.
func readSSHConfig(ctx context.Context, destination []string) sshConfig {
	out, _ := runProgram(ctx, "", launchEnv(), "ssh", append([]string{"-G"}, destination...)...)
	config := sshConfig{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		config[name] = value
	}
	return config
}

func (c sshConfig) hasProxy() bool { return c["proxyjump"] != "" || c["proxycommand"] != "" }

func (c sshConfig) seconds(name string) time.Duration {
	seconds, _ := strconv.Atoi(c[name]) // "none" is 0
	return time.Duration(seconds) * time.Second
}

func (c sshConfig) connectTimeout() time.Duration {
	if timeout := c.seconds("connecttimeout"); timeout > 0 {
		return timeout
	}
	return connectTimeout
}

// options returns the options that make a connection a plain pipe to a shell.
func (c sshConfig) options() []string {
	settings := append([]string{"ClearAllForwardings=yes", "RemoteCommand=none"}, c.sharing()...)
	for _, setting := range []string{"StdinNull=no", "SessionType=default", "ForkAfterAuthentication=no"} {
		name, _, _ := strings.Cut(setting, "=")
		if c[strings.ToLower(name)] != "" { // versions before 8.7 reject them
			settings = append(settings, setting)
		}
	}
	if c.seconds("serveraliveinterval") == 0 {
		settings = append(settings, fmt.Sprintf("ServerAliveInterval=%.0f", silenceTimeout.Seconds()/3))
	}
	options := []string{"-T"}
	if !c.startsMaster() { // otherwise the user's later sessions could not forward X11 either
		options = append(options, "-x")
	}
	for _, setting := range settings {
		options = append(options, "-o", setting)
	}
	return options
}

// startsMaster reports whether the user has ssh share new connections.
func (c sshConfig) startsMaster() bool {
	return c["controlpath"] != "" && c["controlmaster"] != "" && c["controlmaster"] != "false"
}

// sharing returns the settings with which an existing master connection is used, and a configured one is started. That must move to the
// background, because this ssh is killed at the end, and a master would take the user's other sessions with it.
func (c sshConfig) sharing() []string {
	if !c.startsMaster() {
		return []string{"ControlMaster=no"}
	}
	settings := []string{"ControlMaster=auto"}
	if strings.HasSuffix(c["controlmaster"], "ask") {
		settings = []string{"ControlMaster=autoask"}
	}
	if c["controlpersist"] == "no" {
		settings = append(settings, fmt.Sprintf("ControlPersist=%.0f", masterIdleTimeout.Seconds()))
	}
	return settings
}
