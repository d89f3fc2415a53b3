// Package sshtest runs real SSH servers for tests and benchmarks. It needs root.
//
// Each host has network, mount and PID namespaces of its own, and a veth pair to one more network namespace, in which the commands under
// test run. No other network is reachable from there.
package sshtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// User is the user and group ID on all machines.
const User = 65534

// Network is a machine of a user, and the hosts h1, h2 and so on at which the user can log in.
type Network struct {
	Hosts []*Host
	// Bin belongs first in PATH. Its ssh has the user's key and configuration.
	Bin string

	anchor *harness.Process
}

// Host is a machine with an SSH server. Killing the process kills everything on it.
type Host struct {
	*harness.Process
	Dir string // has its directories home and tmp
}

const userScript = `cd "$1"; mkdir bin; ssh-keygen -qt ed25519 -N '' -f key; ssh-keygen -qt ed25519 -N '' -f host_key
echo "* $(cat host_key.pub)" > known_hosts; chown 65534 key
printf '%s\n' "IdentityFile $1/key" "UserKnownHostsFile $1/known_hosts" 'User tester' 'KexAlgorithms curve25519-sha256' > config
printf '#!/bin/sh\nexec %s -F "%s/config" "$@"\n' "$(command -v ssh)" "$1" > bin/ssh; chmod 755 bin/ssh`

// hostScript gets the host's directory, further commands, and the paths to hide. Logins print to both streams.
const hostScript = `mount --make-rprivate /; mount -t proc proc /proc; mount -t tmpfs -o mode=755 none /run; mkdir /run/sshd
mkdir "$1"; cd "$1"; mkdir home tmp; hostname "${1##*/}"; eval "$2"
echo 'echo Welcome >&2; printf "Welcome\nno end of line"; PATH=$HOME/bin:$PATH' >> home/.bashrc; chown 65534:65534 home tmp
{ grep -E '^(root|sshd):' /etc/passwd; echo "tester:*:65534:65534::$1/home:/bin/bash"; } > passwd; mount --bind passwd /etc/passwd
[ ! -e /etc/shadow ] || mount --bind /dev/null /etc/shadow # this machine may have a locked account of the same name
for path in "${@:3}"; do if [ -d "$path" ]; then mount -t tmpfs -o ro none "$path"; else mount --bind /dev/null "$path"; fi; done
exec /usr/sbin/sshd -D -e -f /dev/null -h "$1/../host_key" -o "AuthorizedKeysFile $1/../key.pub" -o 'StrictModes no' -o 'PidFile none' \
  -o 'PasswordAuthentication no' -o 'KbdInteractiveAuthentication no' -o 'MaxStartups 100' -o "SetEnv TMPDIR=$1/tmp"`

// linkScript gets the host's number, its PID and the directory.
const linkScript = `ip link set lo up; ip link add h$1 type veth peer name eth0 netns $2; ip address add 10.9.$1.1/24 dev h$1
ip link set h$1 up
nsenter -t $2 -n sh -ec "ip link set lo up; ip address add 10.9.$1.2/24 dev eth0; ip link set eth0 up"
printf 'Host h%d\nHostName 10.9.%d.2\n' $1 $1 >> "$3/config"`

// Start starts a host for each of setups, which are commands that root runs in the host's directory. dir is empty, and everybody may read
// it. The hosts do not see the hidden files and directories.
func Start(ctx context.Context, dir string, setups []string, hidden ...string) (_ *Network, err error) {
	n := &Network{Bin: filepath.Join(dir, "bin")}
	defer func() {
		if err != nil {
			n.Stop()
		}
	}()
	if err := run(exec.CommandContext(ctx, "bash", "-ec", userScript, "bash", dir)); err != nil {
		return nil, err
	}
	if n.anchor, err = isolate(exec.Command("sleep", "infinity"), filepath.Join(dir, "anchor.log")); err != nil {
		return nil, err
	}
	for i, setup := range setups {
		number := strconv.Itoa(i + 1)
		h := &Host{Dir: filepath.Join(dir, "h"+number)}
		cmd := exec.Command("bash", append([]string{"-ec", hostScript, "bash", h.Dir, setup}, hidden...)...)
		if h.Process, err = isolate(cmd, h.Dir+".log"); err != nil {
			return nil, err
		}
		n.Hosts = append(n.Hosts, h)
		if err := run(exec.CommandContext(ctx, "nsenter", "-t", strconv.Itoa(n.anchor.PID()), "-n", "bash", "-ec", linkScript, "bash",
			number,
			strconv.Itoa(h.PID()), dir)); err != nil {
			return nil, err
		}
		if err := h.awaitListening(ctx); err != nil {
			return nil, err
		}
	}
	return n, nil
}

func (h *Host) awaitListening(ctx context.Context) error {
	return harness.Poll(ctx, harness.PollInterval, func() (bool, error) {
		if !h.Running() {
			return false, errors.New("sshd has exited: " + h.Log())
		}
		return strings.Contains(h.Log(), "listening"), nil
	})
}

// StartLoginNode starts one host, h1, on the loopback interface of an existing network namespace, such as that of a Slurm cluster. It
// shares the processes of this machine. bin belongs first in PATH.
func StartLoginNode(ctx context.Context, dir, netns, setup string) (h *Host, bin string, err error) {
	if err := run(exec.CommandContext(ctx, "bash", "-ec", userScript+"\necho HostName 127.0.0.1 >> config", "bash", dir)); err != nil {
		return nil, "", err
	}
	h = &Host{Dir: filepath.Join(dir, "h1")}
	cmd := exec.Command("nsenter", "--net="+netns, "unshare", "--mount", "--uts", "bash", "-ec", hostScript, "bash", h.Dir, setup)
	if h.Process, err = harness.StartProcess(cmd, h.Dir+".log"); err != nil {
		return nil, "", err
	}
	if err := h.awaitListening(ctx); err != nil {
		h.Kill()
		return nil, "", err
	}
	return h, filepath.Join(dir, "bin"), nil
}

func isolate(cmd *exec.Cmd, log string) (*harness.Process, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL,
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS}
	return harness.StartProcess(cmd, log)
}

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("prepare the SSH hosts: %w: %s", err, out)
	}
	return nil
}

// Enter makes a command run on the user's machine, as the user.
func (n *Network) Enter(cmd *exec.Cmd) {
	id := strconv.Itoa(User)
	wrapped := exec.Command("nsenter", append([]string{"-t", strconv.Itoa(n.anchor.PID()), "-n", "-S", id, "-G", id}, cmd.Args...)...)
	if cmd.Path, cmd.Args = wrapped.Path, wrapped.Args; cmd.SysProcAttr != nil {
		cmd.SysProcAttr.Credential = nil
	}
}

// Processes returns the command lines of the user's processes on all machines, by PID.
func (n *Network) Processes() map[int]string {
	namespace := func(pid int) string {
		link, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)) // "" if it has exited
		return link
	}
	machines := map[string]string{namespace(n.anchor.PID()): "here"}
	for _, h := range n.Hosts {
		if h.Running() {
			machines[namespace(h.PID())] = filepath.Base(h.Dir)
		}
	}
	list := map[int]string{}
	entries, _ := os.ReadDir("/proc") // a part will do
	for _, e := range entries {
		pid, _ := strconv.Atoi(e.Name())
		status, _ := os.ReadFile("/proc/" + e.Name() + "/status")
		if link := namespace(pid); link != "" && machines[link] != "" && strings.Contains(string(status), fmt.Sprintf("Uid:\t%d\t", User)) {
			command, _ := os.ReadFile("/proc/" + e.Name() + "/cmdline")
			list[pid] = machines[link] + ": " + strings.ReplaceAll(string(command), "\x00", " ")
		}
	}
	return list
}

// Stop kills the hosts.
func (n *Network) Stop() {
	for _, h := range n.Hosts {
		h.Kill()
	}
	if n.anchor != nil {
		n.anchor.Kill()
	}
}
