package pools

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// oldKernelArg makes the test binary run the command after it with the system calls of Linux 4.18, as the user that follows it.
const oldKernelArg = "linux-4.18"

func init() {
	if len(os.Args) > 3 && os.Args[1] == oldKernelArg {
		uid, _ := strconv.Atoi(os.Args[2])
		fmt.Fprintln(os.Stderr, execOnOldKernel(uid, os.Args[3:]))
		os.Exit(1)
	}
}

// execOnOldKernel executes a command under a seccomp filter. Calls from pidfd_send_signal (Linux 5.1) on fail with ENOSYS, and so does
// clone with CLONE_PIDFD.
func execOnOldKernel(uid int, argv []string) error {
	const (
		load, jump, ret  = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_K, unix.BPF_RET | unix.BPF_K
		number, firstArg = 0, 16 // offsets in struct seccomp_data
	)
	filter := []unix.SockFilter{
		{Code: load, K: number},
		{Code: jump | unix.BPF_JGE, K: unix.SYS_PIDFD_SEND_SIGNAL, Jt: 3},
		{Code: jump | unix.BPF_JEQ, K: unix.SYS_CLONE, Jf: 3},
		{Code: load, K: firstArg},
		{Code: jump | unix.BPF_JSET, K: unix.CLONE_PIDFD, Jf: 1},
		{Code: ret, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: ret, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread()
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(program))); errno != 0 {
		return fmt.Errorf("install the filter: %w", errno)
	}
	if err := syscall.Setgid(uid); err != nil {
		return err
	}
	if err := syscall.Setuid(uid); err != nil {
		return err
	}
	return syscall.Exec(argv[0], argv, os.Environ())
}

// onOldKernel changes a command of the agent to run as a user on Linux 4.18.
func onOldKernel(t *testing.T, cmd *exec.Cmd, uid int) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Path, cmd.Args, cmd.SysProcAttr = self, append([]string{self, oldKernelArg, strconv.Itoa(uid)}, cmd.Args...), nil
}

// newHome returns a directory of a user, with files.
func newHome(t *testing.T, uid int, files map[string]string) string {
	home := harness.TempDir(t)
	for name, content := range files {
		harness.WriteFile(t, filepath.Join(home, name), content)
	}
	if out, err := exec.Command("chown", "-R", fmt.Sprintf("%d:%[1]d", uid), home).CombinedOutput(); err != nil {
		t.Fatalf("chown: %v: %s", err, out)
	}
	return home
}

// upperScript converts a file, outlasts the driver's inline wait, and leaves a daemon, whose pid it prints.
const upperScript = `tr a-z A-Z <"$1" >"$2"; setsid sh -c 'echo $$; exec sleep 600 >&- 2>&-' & sleep 0.1`

// checkUpper runs upperScript on two files, and checks the outputs and that the daemons are gone.
func checkUpper(t *testing.T, uid int, env []string, flags ...string) {
	home := newHome(t, uid, map[string]string{"a.txt": "one", "b.txt": "two"})
	args := append(append([]string{"run"}, flags...), "*.txt", "-o", "out", "--", "sh", "-c", upperScript, "sh", "{}", "{out}")
	cmd := exec.Command(harness.Binary, args...)
	var stderr strings.Builder
	cmd.Dir, cmd.Env, cmd.Stderr = home, append(env, "PATH="+os.Getenv("PATH"), "HOME="+home), &stderr
	onOldKernel(t, cmd, uid)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("got %v, want success\n%s", err, &stderr)
	}
	if got := harness.ReadFile(t, home, "out", "a.txt") + harness.ReadFile(t, home, "out", "b.txt"); got != "ONETWO" {
		t.Errorf("got outputs %q, want ONETWO", got)
	}
	for pid := range strings.FieldsSeq(string(out)) {
		if cmdline, _ := os.ReadFile("/proc/" + pid + "/cmdline"); len(cmdline) > 0 {
			t.Errorf("got process %s (%q), want it killed with its task", pid, cmdline)
		}
	}
}

func TestOldKernelLocalRun(t *testing.T) {
	for _, uid := range []int{0, nobody} {
		t.Run(fmt.Sprint("user ", uid), func(t *testing.T) { checkUpper(t, uid, nil) })
	}
}

func TestOldKernelJoin(t *testing.T) {
	for _, uid := range []int{0, nobody} {
		t.Run(fmt.Sprint("user ", uid), func(t *testing.T) {
			s := startSite(t)
			node := harness.SpawnTransient(t, func(cmd *exec.Cmd) {
				cmd.Stdin = strings.NewReader(s.agent.JoinToken("old"))
				onOldKernel(t, cmd, uid)
			}, "-token-file", "-").WaitReady()
			s.waitOutput("read-only inputs", "node", "status", node.Name)
			s.waitOutput("missing protections: Landlock", "node", "status", node.Name)
			checkUpper(t, nobody, s.agent.Env(), "-on", "cluster")
			if err := node.Stop(); err != nil {
				t.Fatal(err)
			}
			node.WaitExit(0, "")
		})
	}
}
