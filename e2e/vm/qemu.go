package vm

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// hardware is the machine. It has no network card, so nothing in it reaches anything outside.
const hardware = `-M pc -accel tcg,thread=multi -cpu max -smp 2 -m 3G -nodefaults -no-user-config -display none -no-reboot
-device virtio-blk-pci,drive=root -device virtio-blk-pci,drive=swap
-device virtio-serial-pci -device virtserialport,chardev=commands,name=commands`

// kernelArgs avoid what is slow to emulate: a clock that is a device, and programs at random addresses, which are translated each time.
const kernelArgs = "console=ttyS0 quiet panic=-1 apparmor=1 security=apparmor " +
	"tsc=reliable no_timer_check norandmaps mitigations=off init_on_alloc=0 transparent_hugepage=never cryptomgr.notests"

// start starts qemu with the disks in dir. A resumed machine continues where save left it, and changes no disk.
func start(ctx context.Context, dir string, resume bool) (*Machine, error) {
	work, err := os.MkdirTemp("", "sheaf-vm-")
	if err != nil {
		return nil, err
	}
	m := &Machine{dir: work}
	commands, control := filepath.Join(work, "commands"), filepath.Join(work, "control")
	args := strings.Fields(hardware)
	args = append(args, "-kernel", filepath.Join(dir, "vmlinuz"), "-initrd", filepath.Join(dir, "initramfs"),
		"-append", kernelArgs,
		"-serial", "file:"+filepath.Join(work, "console"),
		"-chardev", "socket,id=commands,server=on,wait=off,path="+commands, "-qmp", "unix:"+control+",server=on,wait=off")
	for _, disk := range []string{"root", "swap"} {
		args = append(args, "-drive", fmt.Sprintf("if=none,id=%s,format=qcow2,cache=unsafe,snapshot=%s,file=%s", disk,
			map[bool]string{true: "on", false: "off"}[resume], filepath.Join(dir, disk+".qcow2")))
	}
	if resume {
		args = append(args, "-incoming", "exec:cat "+filepath.Join(dir, "state"))
	}
	m.qemu = exec.CommandContext(ctx, "qemu-system-x86_64", args...)
	m.qemu.Env = append(os.Environ(), "TMPDIR="+work) // of the disks' changes
	m.qemu.Stdout, m.qemu.Stderr = os.Stderr, os.Stderr
	m.qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := m.qemu.Start(); err != nil {
		_ = m.Close()
		return nil, fmt.Errorf("start the virtual machine: %w", err)
	}
	if m.conn, err = dial(ctx, commands); err == nil {
		m.control, err = dial(ctx, control)
	}
	if err != nil {
		_ = m.Close()
		return nil, fmt.Errorf("connect to the virtual machine: %w", err)
	}
	m.replies = bufio.NewReader(m.conn)
	return m, nil
}

// dial connects to a socket that qemu may not have created yet.
func dial(ctx context.Context, socket string) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, harness.Timeout)
	defer cancel()
	timeout := harness.Poll(ctx, pollInterval, func() (bool, error) {
		conn, err = net.Dial("unix", socket)
		return err == nil, nil
	})
	return conn, errors.Join(timeout, err)
}

// save writes the memory and devices of the running machine to a file, and ends it.
func (m *Machine) save(path string) error {
	replies := json.NewDecoder(m.control)
	execute := func(command string, arguments map[string]any) (status string, err error) {
		if err := json.NewEncoder(m.control).Encode(map[string]any{"execute": command, "arguments": arguments}); err != nil {
			return "", err
		}
		for {
			var a struct {
				Return *struct{ Status string }
				Error  *struct{ Desc string }
			}
			if err := replies.Decode(&a); err != nil {
				return "", fmt.Errorf("%s: %w", command, err)
			}
			if a.Error != nil {
				return "", fmt.Errorf("%s: %s", command, a.Error.Desc)
			}
			if a.Return != nil { // neither the greeting nor an event
				return a.Return.Status, nil
			}
		}
	}
	if _, err := execute("qmp_capabilities", map[string]any{}); err != nil {
		return err
	}
	if _, err := execute("migrate", map[string]any{"uri": "exec:cat > " + path}); err != nil {
		return err
	}
	for {
		switch status, err := execute("query-migrate", map[string]any{}); {
		case err != nil:
			return err
		case status == "completed":
			_, err := execute("quit", map[string]any{})
			return err
		case status == "failed" || status == "cancelled":
			return fmt.Errorf("save the virtual machine: %s", status)
		}
		time.Sleep(pollInterval)
	}
}
