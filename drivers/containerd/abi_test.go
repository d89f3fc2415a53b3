package containerd_test

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/drivertest"
)

// Test32BitPrograms: a 32-bit program runs if its image has such programs, by its architecture or by
// their loader. In other images it is killed: a container may use only the system calls of its image's
// machine. If the kernel runs no 32-bit programs, containers run none either, and their filter is the same.
func Test32BitPrograms(t *testing.T) {
	path := drivertest.Build(t, "linux", "386")
	program, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	emulated := !errors.Is(exec.Command(path, "exit", "0").Run(), syscall.ENOEXEC)
	for name, c := range map[string]struct {
		arch   string
		loader string
		signal string
	}{
		"a 64-bit image":     {arch: "amd64", signal: "SIGSYS"},
		"a 32-bit image":     {arch: "386"},
		"with its loader":    {arch: "amd64", loader: "lib/ld-linux.so.2"},
		"with musl's loader": {arch: "amd64", loader: "lib/ld-musl-i386.so.1"},
	} {
		t.Run(name, func(t *testing.T) {
			image := containerdtest.Busybox(t)
			image.Arch, image.Files["bin/program"] = c.arch, program
			if c.loader != "" {
				image.Files[c.loader] = []byte("a loader")
			}
			d := containerd.New()
			n, _ := open(t, d, t.TempDir(), "docker-archive:"+containerdtest.DockerArchive(t, image))
			allowed, err := containerd.SeccompArchitectures(d, n.handle)
			if err != nil || slices.Contains(allowed, specs.ArchX86) != (c.signal == "") || !slices.Contains(allowed, specs.ArchX86_64) {
				t.Errorf("got architectures %v, %v, want x86-64, and x86 only for 32-bit images", allowed, err)
			}
			r := n.session.Run(n.start("/bin/program", "exit", "7"))
			x := r.Exited
			switch {
			case !emulated:
				if x.GetExitCode() == 0 || !strings.Contains(string(r.Stderr)+x.GetError(), "exec format error") {
					t.Errorf("it ended with %v; stderr %q; want an exec format error", x, r.Stderr)
				}
			case x.GetSignal() != c.signal || c.signal == "" && x.GetExitCode() != 7:
				t.Errorf("got %v with stderr %q, want signal %q, or else exit code 7", x, r.Stderr, c.signal)
			}
		})
	}
}

// TestIOUring: containerd 2's default seccomp profile blocks io_uring, which containers of 0.2.0 could use.
func TestIOUring(t *testing.T) {
	want, err := exec.Command(drivertest.Build(t, "linux", ""), "io_uring").Output()
	if err != nil {
		t.Fatal(err)
	}
	n, _ := open(t, containerd.New(), t.TempDir(), busyboxWithProgram(t))
	for _, share := range []string{"", "a task"} {
		start := n.start("/bin/program", "io_uring")
		start.Share = share
		if got := n.session.Run(start).Stdout; string(got) != string(want) {
			t.Errorf("share %q: got %q, want %q as on the host", share, got, want)
		}
	}
}
