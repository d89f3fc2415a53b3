package vm

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/e2e/vm/channel"
	"github.com/sheaf-run/agent/internal/wait"
)

const (
	maxMachines  = 2                      // that run on a host concurrently: each has two CPUs and 3 GB of memory
	pollInterval = 100 * time.Millisecond // for whatever qemu or another process has to do first
)

// Machine is a running virtual machine.
type Machine struct {
	qemu          *exec.Cmd
	dir           string
	unlock        func()
	conn, control net.Conn
	replies       *bufio.Reader
	hasPrograms   bool // that the tests of packages use
}

// Start starts a machine whose services have started. It ends with ctx.
func Start(ctx context.Context) (*Machine, error) {
	dir, err := image(ctx)
	if err != nil {
		return nil, err
	}
	unlock, err := acquireSlot(ctx)
	if err != nil {
		return nil, err
	}
	m, err := start(ctx, dir, true)
	if err != nil {
		unlock()
		return nil, err
	}
	m.unlock = unlock
	// The machine's clock stood still since its state was saved.
	if err := m.Do("date", "--set", "@"+strconv.FormatInt(time.Now().Unix(), 10)); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// acquireSlot waits for one of the places of this host.
func acquireSlot(ctx context.Context) (unlock func(), err error) {
	cache, err := cacheDir()
	if err != nil {
		return nil, err
	}
	for {
		for i := range maxMachines {
			f, err := os.OpenFile(filepath.Join(cache, fmt.Sprintf("machine-%d.lock", i)), os.O_CREATE|os.O_RDWR, 0o600)
			if err != nil {
				return nil, err
			}
			if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
				return func() { _ = f.Close() }, nil
			}
			_ = f.Close()
		}
		if err := wait.Sleep(ctx, pollInterval); err != nil {
			return nil, fmt.Errorf("wait for another virtual machine to exit: %w", err)
		}
	}
}

// waitReady waits until the services have started, and fails if one of them failed.
func (m *Machine) waitReady() error {
	if err := m.Do("systemctl", "is-system-running", "--wait"); err != nil {
		var failed bytes.Buffer
		_, _ = m.Run(&failed, "systemctl", "--failed", "--no-legend")
		return fmt.Errorf("%w\n%s", err, failed.Bytes())
	}
	return nil
}

// Run runs a command as root, copies its output to out and returns its exit code.
func (m *Machine) Run(out io.Writer, args ...string) (int, error) {
	return channel.Call(m.conn, m.replies, channel.Command{Args: args}, nil, out)
}

// Do runs a command that must succeed.
func (m *Machine) Do(args ...string) error { return m.runWithInput(nil, 0, args...) }

// RunUnit is like Run for a command in a unit of its own, with properties such as "MemoryMax=1G".
func (m *Machine) RunUnit(out io.Writer, properties []string, args ...string) (int, error) {
	unit := []string{"systemd-run", "--quiet", "--pipe", "--wait", "--collect", "--property=Environment=HOME=/root"}
	for _, p := range properties {
		unit = append(unit, "--property="+p)
	}
	return m.Run(out, append(append(unit, "--"), args...)...)
}

func commandError(args []string, code int, err error, out []byte) error {
	if err != nil {
		return fmt.Errorf("run %q in the virtual machine: %w", args, err)
	}
	if code != 0 {
		return fmt.Errorf("run %q in the virtual machine: exit code %d\n%s", args, code, out)
	}
	return nil
}

// Copy copies a file of the host into the machine, with its mode.
func (m *Machine) Copy(from, to string) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return m.runWithInput(f, info.Size(), "install", "-D", "-m", strconv.FormatUint(uint64(info.Mode().Perm()), 8), "/dev/stdin", to)
}

// CopyDir copies a directory of the host into the machine.
func (m *Machine) CopyDir(ctx context.Context, from, to string) error {
	files, err := exec.CommandContext(ctx, "tar", "-C", from, "-c", ".").Output()
	if err != nil {
		return fmt.Errorf("pack %s: %w", from, err)
	}
	if err := m.Do("mkdir", "-p", to); err != nil {
		return err
	}
	return m.runWithInput(bytes.NewReader(files), int64(len(files)), "tar", "-C", to, "--no-same-owner", "-x")
}

// runWithInput runs a command that must succeed, with size bytes of input.
func (m *Machine) runWithInput(input io.Reader, size int64, args ...string) error {
	var out bytes.Buffer
	code, err := channel.Call(m.conn, m.replies, channel.Command{Args: args, Input: size}, input, &out)
	return commandError(args, code, err, out.Bytes())
}

// Close kills the machine.
func (m *Machine) Close() error {
	if m.qemu != nil && m.qemu.Process != nil {
		_ = m.qemu.Process.Kill()
		_ = m.qemu.Wait()
	}
	for _, conn := range []net.Conn{m.conn, m.control} {
		if conn != nil {
			_ = conn.Close()
		}
	}
	if m.unlock != nil {
		m.unlock()
	}
	return os.RemoveAll(m.dir)
}
