package operations

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// machine is one of the guide's machines.
type machine struct{ name, address string }

// site is a set of machines on a switch. They live in namespaces that end with one process, which ends with the test.
type site struct {
	t        *testing.T
	dir      string // contains each machine's disk
	pid      int    // the process that holds the switch
	tools    string
	registry *imageRegistry
	tokens   map[string]string // the latest that admit members, by their placeholders in the manual
}

// newSite starts machines with only an operating system and containerd.
func newSite(t *testing.T, machines []machine) *site {
	t.Helper()
	tools, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	s := &site{t: t, tools: tools, dir: harness.TempDir(t), tokens: map[string]string{}}
	group, mounts := newGroups(t, machines)
	if err := os.Mkdir(filepath.Join(s.dir, "machines"), 0o755); err != nil {
		t.Fatal(err)
	}
	hosts := fmt.Sprintf("127.0.0.1 localhost\n%s %s\n", servicesAddress, strings.Join(serviceNames, " "))
	args := append(append([]string{s.dir, group}, mounts...), "--")
	for _, m := range machines {
		hosts += m.address + " " + m.name + "\n"
		args = append(args, m.name, m.address)
	}
	s.registry = newRegistry(t)
	s.write("hosts", hosts)
	s.write("authority.pem", s.registry.caPEM)
	s.start(exec.Command(filepath.Join(tools, "site"), args...))
	s.registry.serve(s)
	return s
}

// start starts the process that holds everything, and waits until it has created the machines.
func (s *site) start(cmd *exec.Cmd) {
	s.t.Helper()
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET |
		syscall.CLONE_NEWUTS}
	stdin, err := cmd.StdinPipe() // closes when this process ends, for whatever reason
	if err != nil {
		s.t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.pid = cmd.Process.Pid
	s.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it is the init process of its PID namespace, so the kernel kills all others
		_ = cmd.Wait()
		stdin.Close()
	})
	ready := make(chan bool, 1)
	go func() {
		line, _ := bufio.NewReader(stdout).ReadString('\n')
		ready <- line == "ready\n"
	}()
	select {
	case ok := <-ready:
		if !ok {
			s.t.Fatalf("create the machines:\n%s", &stderr)
		}
	case <-time.After(harness.Timeout):
		inconclusive.Fatalf(s.t, "the machines are not ready after %s", harness.Timeout)
	}
}

// path returns the path of a machine's file for the test.
func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) write(name, content string) {
	s.t.Helper()
	harness.WriteFile(s.t, s.path(name), content)
}

func (s *site) read(name string) string {
	s.t.Helper()
	return harness.ReadFile(s.t, s.path(name))
}

// session keeps the state of a shell between commands, like one terminal window per machine.
const session = `
[ ! -e /run/session ] || . /run/session
set -eu
%s
{ export -p; echo "cd '$PWD'"; umask | sed 's/^/umask /'; } >/run/session
`

// output runs commands in a machine's session, and returns their output.
func (s *site) output(name, commands string) (string, error) {
	ctx, stop := context.WithTimeout(context.Background(), harness.CommandTimeout())
	defer stop()
	cmd := exec.CommandContext(ctx, "nsenter", "--target", strconv.Itoa(s.pid), "--mount", "--pid", "--net", "--",
		filepath.Join(s.tools, "ssh"), name, fmt.Sprintf(session, commands))
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.WaitDelay = harness.Timeout // time to read the remaining output; agents do not hold it open
	err := cmd.Run()
	if ctx.Err() != nil {
		err = errors.Join(err, fmt.Errorf("it takes longer than %s", harness.CommandTimeout()))
	}
	return out.String(), err
}

// run is output for commands that must succeed.
func (s *site) run(name, commands string) string {
	s.t.Helper()
	out, err := s.output(name, commands)
	if err != nil {
		s.t.Fatalf("on %s: %v\n%s\n---\n%s", name, err, commands, out)
	}
	return out
}

// inNetwork calls a function in the switch's network namespace.
func (s *site) inNetwork(fn func() error) error {
	result := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		fd, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", s.pid))
		if err != nil {
			result <- err
			return
		}
		defer fd.Close()
		if err := unix.Setns(int(fd.Fd()), unix.CLONE_NEWNET); err != nil {
			result <- fmt.Errorf("enter the switch's network: %w", err)
			return
		}
		result <- fn()
	}()
	return <-result
}

// dial connects to a machine from the switch.
func (s *site) dial(address string) (conn net.Conn, err error) {
	err = s.inNetwork(func() error {
		// Go dials addresses that need no resolution on the calling thread.
		conn, err = (&net.Dialer{Timeout: harness.Timeout}).Dial("tcp4", address)
		return err
	})
	return conn, err
}

// logs returns the end of the agents' logs, of all machines.
func (s *site) logs() string {
	var b strings.Builder
	files, _ := filepath.Glob(s.path("*/run/units/*.log"))
	for _, file := range files {
		if content, err := os.ReadFile(file); err == nil {
			lines := strings.Split(string(content), "\n")
			fmt.Fprintf(&b, "--- %s\n%s\n", strings.TrimPrefix(file, s.dir), strings.Join(lines[max(0, len(lines)-40):], "\n"))
		}
	}
	return b.String()
}
