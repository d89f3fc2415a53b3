package launch

import (
	"bufio"
	"cmp"
	"context"
	_ "embed" // for bootstrap.sh
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// LocalHost is the host that is this machine, without SSH.
	LocalHost = "local"
	// PathAttribute has the PATH of the login on a host, if its node has no configuration.
	PathAttribute = "login.path"
)

const (
	// silenceTimeout is how long each end waits for a silent other one.
	silenceTimeout = 45 * time.Second
	// exitTimeout is how long ssh may take to exit after the end of its stdin.
	exitTimeout = 3 * time.Second
	// killDelay is how long ssh may take to exit, and to restore the terminal, after SIGTERM.
	killDelay = 200 * time.Millisecond
	// maxBanner limits the output of a login script.
	maxBanner = 1 << 20
	// replyPrefix starts the replies of bootstrap.sh.
	replyPrefix = "sheaf-ssh: "
)

//go:embed bootstrap.sh
var bootstrap string

// errEnded is the error of a connection that has ended early. Its stderr explains more.
var errEnded = errors.New("the connection has ended")

// ServeFunc serves the client at the other end of a pipe until the pipe ends, and makes it leave gracefully when leave is closed.
type ServeFunc func(ctx context.Context, pipe io.ReadWriteCloser, token string, leave <-chan struct{}) error

// Connector starts clients with the system's ssh. Each reaches the servers through its SSH channel. Set the fields before use.
type Connector struct {
	Binaries []*Binary
	Serve    ServeFunc
	// HasOneHost is set if all logins are to the same host.
	HasOneHost bool
	// OnCopy is called when a host does not have its binary yet.
	OnCopy func(host string)
	// OnMessage, if set, is called with each line that a login prints while it waits, as for a second factor.
	OnMessage func(line string)

	prompt sync.Mutex // of the terminal
}

// Connection is a running client on a host.
type Connection struct {
	cmd             *exec.Cmd
	stdin           io.WriteCloser
	stdout, stderr  *os.File
	exited          chan struct{}
	mayHavePrompted bool
	lastBanner      string // the last line on stdout since the last reply

	leave, done chan struct{}
	err         error // set before done is closed
}

// Connect logs in to a host, and starts a client there. ctx bounds only that. If mayPrompt is set, ssh may ask for a password or to confirm
// a key.
func (c *Connector) Connect(ctx context.Context, host, name string, node Node, mayPrompt bool) (*Connection, error) {
	token, err := node.Token(ctx)
	if err != nil {
		return nil, err
	}
	conn, facts, err := c.login(ctx, host, mayPrompt && canPrompt())
	if err != nil {
		return nil, err
	}
	if err := conn.during(ctx, func() error { return c.startClient(conn, host, name, node, facts) }); err != nil {
		return nil, err
	}
	go func() {
		defer close(conn.done)
		err := c.Serve(context.WithoutCancel(ctx), pipe{conn}, token, conn.leave)
		conn.err = cmp.Or(conn.close(exitTimeout), err)
		if errors.Is(err, tunnel.ErrForeignOutput) {
			conn.err = fmt.Errorf("%w\nredirect the output of what the shell's startup file there runs in the background", err)
		}
	}()
	return conn, nil
}

// startClient starts the client on a host. This machine needs no copy of the binary.
func (c *Connector) startClient(conn *Connection, host, name string, node Node, facts hostFacts) error {
	config := cmp.Or(node.Config, personalConfig(host, facts.path))
	args := append([]string{config, "-launch", name, "-server-timeout", silenceTimeout.String()}, node.Args...)
	if host == LocalHost {
		path, err := os.Executable()
		if err == nil {
			_, err = conn.call(append([]string{"run", path}, args...))
		}
		return err
	}
	started, err := c.startAgent(conn, host, facts, "start", args)
	if err == nil && !started {
		return errors.New(
			"the agent cannot be stored there: ~/.cache, TMPDIR, /tmp, /var/tmp and /dev/shm are full, read-only or noexec\n" +
				"free some space, or set TMPDIR in the shell's startup file on the host")
	}
	return err
}

// startAgent calls a function of bootstrap.sh that starts the agent, and sends the binary if the host requests it.
func (c *Connector) startAgent(conn *Connection, host string, facts hostFacts, function string, args []string) (started bool, err error) {
	binary, err := selectBinary(c.Binaries, facts.system, facts.machine)
	if err != nil {
		return false, err
	}
	digest, err := binary.digest()
	if err != nil {
		return false, err
	}
	reply, err := conn.call(append([]string{function, digest, strconv.FormatInt(binary.size, 10)}, args...))
	for err == nil && reply == "send" {
		c.OnCopy(host)
		reply, err = conn.request(binary.content())
	}
	return reply == "start", err
}

// personalConfig returns the configuration of a client on a machine of the caller, whose disk is full of unrelated files.
func personalConfig(host, path string) string {
	return fmt.Sprintf(`log_level = "error"
client {
  attributes = { %q = %s, %q = %s }
  https "*" { private = true }
  gc {
    disk_usage  = 100
    inode_usage = 100
  }
}
`, sheaf.HostAttribute, quoteHCL(host), PathAttribute, quoteHCL(path))
}

func startConnection(cmd *exec.Cmd) (_ *Connection, err error) {
	c := &Connection{cmd: cmd, exited: make(chan struct{}), leave: make(chan struct{}), done: make(chan struct{})}
	if c.stderr, err = tempfile.Create(""); err != nil {
		return nil, err
	}
	if err := c.start(); err != nil {
		c.closeStderr()
		_ = c.stdout.Close()
		return nil, err
	}
	return c, nil
}

// start connects the pipes and starts the process.
func (c *Connection) start() (err error) {
	var stdout *os.File
	if c.stdout, stdout, err = os.Pipe(); err != nil {
		return err
	}
	defer stdout.Close()
	if terminal, ok := c.cmd.Stdin.(*os.File); ok {
		c.stdin = terminal
	} else if c.stdin, err = c.cmd.StdinPipe(); err != nil {
		return err
	}
	c.cmd.Stdout, c.cmd.Stderr = stdout, c.stderr
	c.cmd.Env = append(launchEnv(), c.cmd.Env...)
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // dieWithParent kills the process when the thread that started it ends
		defer runtime.UnlockOSThread()
		defer close(c.exited)
		started <- c.cmd.Start()
		_ = c.cmd.Wait() // close reads the state
	}()
	return <-started
}

// during runs a step of the start. If that fails or ctx is done, it closes the connection.
func (c *Connection) during(ctx context.Context, step func() error) error {
	stop := context.AfterFunc(ctx, func() { _ = pipe{c}.Close() })
	defer stop()
	err := step()
	switch {
	case ctx.Err() != nil:
		_ = c.close(killDelay)
		return ctx.Err()
	case errors.Is(err, errEnded):
		return cmp.Or(c.close(exitTimeout), errors.New("the login does not run commands"))
	case err != nil:
		_ = c.close(exitTimeout)
	}
	return err
}

// call runs a command in the shell, and returns its reply.
func (c *Connection) call(words []string) (string, error) {
	return c.request(strings.NewReader(phrase.ShellJoin(words) + "\n"))
}

// request writes to the shell, and returns its reply. It reads nothing beyond that.
func (c *Connection) request(content io.Reader) (string, error) {
	_, _ = io.Copy(c.stdin, content) // if the other end has exited, its stderr explains more
	lines := bufio.NewScanner(io.LimitReader(c.stdout, maxBanner))
	lines.Buffer(nil, maxBanner+1)
	for lines.Scan() {
		if line := strings.TrimSpace(lines.Text()); line != "" {
			c.lastBanner = line
		}
		if reply, ok := strings.CutPrefix(lines.Text(), replyPrefix); ok {
			c.lastBanner = ""
			return reply, nil
		}
	}
	return "", errEnded
}

// exitError is the failure of ssh, or of what it has run.
type exitError struct {
	code    int
	message string
}

func (e *exitError) Error() string { return e.message }

// close ends the input, gives the process some time to exit, and returns its error.
func (c *Connection) close(timeout time.Duration) error {
	defer c.closeStderr()
	defer c.stdout.Close()
	_ = c.stdin.Close() // it may be closed
	select {
	case <-c.exited:
	case <-time.After(timeout):
		_ = c.cmd.Process.Signal(syscall.SIGTERM) // it may have exited
		kill := time.AfterFunc(killDelay, func() { _ = c.cmd.Process.Kill() })
		defer kill.Stop()
		<-c.exited
	}
	state := c.cmd.ProcessState
	if state.Success() {
		return nil
	}
	message := phrase.Escape(strings.ReplaceAll(fileTail(c.stderr, ""), "\r", ""))
	if message == "" {
		message = "the connection has ended with " + state.String()
		if c.lastBanner != "" { // nologin explains itself on stdout
			message += fmt.Sprintf(", after the line %.200q", c.lastBanner)
		}
	}
	return &exitError{state.ExitCode(), message}
}

func (c *Connection) closeStderr() {
	_ = c.stderr.Close()           // only read
	if runtime.GOOS == "windows" { // it removes no open files
		_ = os.Remove(c.stderr.Name())
	}
}

// Done is closed when the client has exited, or the connection has failed.
func (c *Connection) Done() <-chan struct{} { return c.done }

// Err returns nil if the client has left gracefully. Done must be closed.
func (c *Connection) Err() error { return c.err }

// Stop tells the client to leave gracefully, and waits for that. After the timeout its tasks are killed. Call it once.
func (c *Connection) Stop(timeout time.Duration) {
	close(c.leave)
	kill := time.AfterFunc(timeout, func() { _ = pipe{c}.Close() })
	defer kill.Stop()
	<-c.done
}

// pipe is the stdin and stdout of a connection.
type pipe struct{ *Connection }

func (p pipe) Read(b []byte) (int, error) { return p.stdout.Read(b) }

func (p pipe) Write(b []byte) (int, error) { return p.stdin.Write(b) }

// Close ends the input and interrupts Read. The output stays open, so that the other end does not die of SIGPIPE.
func (p pipe) Close() error {
	err := p.stdout.SetReadDeadline(time.Now())
	if errors.Is(err, os.ErrNoDeadline) { // as on Windows
		err = p.stdout.Close()
	}
	return errors.Join(p.stdin.Close(), err)
}
