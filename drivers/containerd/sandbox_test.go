package containerd_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// TestConfinement probes a container from inside.
func TestConfinement(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	r := n.session.Run(n.sh(`
		grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/self/status
		echo interfaces: $(tail -n +3 /proc/net/dev | cut -d: -f1)
		for f in /x /bin/x /etc/x /sys/x $(ls /sys/fs/cgroup/cgroup.procs /sys/fs/cgroup/memory/cgroup.procs 2>/dev/null) \
			/proc/sys/kernel/hostname; do
			(echo x > $f) 2>/dev/null && echo wrote $f
		done
		mkdir -p /mnt 2>/dev/null && echo made /mnt
		mount -t tmpfs none /tmp 2>/dev/null && echo mounted
		mknod /tmp/null c 1 3 && cat /tmp/null 2>/dev/null && echo read a device
		unshare -U true 2>/dev/null && echo made a user namespace
		cat /proc/kcore 2>/dev/null | head -c 1 | wc -c | grep -v '^0' && echo read memory
		echo processes: $(ls -d /proc/[0-9]* | wc -l)
		echo x > /tmp/x && cat /tmp/x
		echo files: $(ulimit -Sn) $(ulimit -Hn)
	`))
	out := string(r.Stdout)
	for _, want := range []string{
		// Docker's
		`(?m)^CapInh:\s0+$`, `(?m)^CapPrm:\s0+a80425fb$`, `(?m)^CapEff:\s0+a80425fb$`, `(?m)^CapBnd:\s0+a80425fb$`, `(?m)^CapAmb:\s0+$`,
		`(?m)^NoNewPrivs:\s1$`, `(?m)^Seccomp:\s2$`, `(?m)^interfaces: lo$`, `(?m)^x$`,
	} {
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("want a match of %s, got\n%s", want, out)
		}
	}
	if found := regexp.MustCompile(`(?m)^(wrote|made|mounted|changed|read) ?.*$`).FindAllString(out, -1); found != nil {
		t.Errorf("got forbidden operations %q, want none", found)
	}
	if !regexp.MustCompile(`processes: [1-9]\n`).MatchString(out) {
		t.Errorf("want only its own processes, got\n%s", out)
	}
	var rlimit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &rlimit); err != nil {
		t.Fatal(err)
	}
	if files := min(rlimit.Max, 1<<20); !strings.Contains(out, fmt.Sprintf("files: %d %d\n", files, files)) {
		t.Errorf("want a limit of %d open files, got\n%s", files, out)
	}
	wantExit(t, r, 0)
}

// TestHostNetwork: a job has the host's network only if it requests it.
func TestHostNetwork(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	start := n.sh("readlink /proc/self/ns/net; cat /etc/hosts")
	start.Network = "host"
	hostNet, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	hosts, err := os.ReadFile("/etc/hosts")
	if err != nil {
		t.Fatal(err)
	}
	r := n.session.Run(start)
	wantExit(t, r, 0)
	if got := string(r.Stdout); got != hostNet+"\n"+string(hosts) {
		t.Errorf("got %q, want the host's %s and %q", got, hostNet, hosts)
	}
}

// TestUser: an image's user, by number or name, owns the outputs and the scratch directory, and may write
// nowhere else.
func TestUser(t *testing.T) {
	for _, user := range []string{"1234:2345", "1234", "worker"} {
		t.Run(user, func(t *testing.T) {
			image := busyboxWithUsers(t, user)
			n, _ := open(t, containerd.New(), t.TempDir(), image)
			out, in, scratch := t.TempDir(), t.TempDir(), t.TempDir()
			if err := os.WriteFile(filepath.Join(in, "a"), []byte("input"), 0o644); err != nil {
				t.Fatal(err)
			}
			start := n.sh("id -u; cat /in/a > /out/a && echo x > /tmp/x; echo y > /in/y; echo z > /z; true")
			start.Mounts = []*driverpb.Mount{{Source: in, Target: "/in", ReadOnly: true}, {Source: out, Target: "/out"}}
			start.WorkDir = scratch
			r := n.session.Run(start)
			wantExit(t, r, 0)
			if string(r.Stdout) != "1234\n" || strings.Count(string(r.Stderr), "Read-only file system") != 2 {
				t.Errorf("got stdout %q and stderr %q, want user 1234 and two read-only errors", r.Stdout, r.Stderr)
			}
			for path, want := range map[string]string{filepath.Join(out, "a"): "input", filepath.Join(scratch, "tmp", "x"): "x\n"} {
				if got, err := os.ReadFile(path); err != nil || string(got) != want {
					t.Errorf("%s: got %q, %v, want %q", path, got, err, want)
				}
			}
		})
	}
	if _, err := prepare(t, busyboxWithUsers(t, "nobody-of-that-name")); err == nil || !strings.Contains(err.Error(), "user") {
		t.Errorf("unknown user: got %v, want an error about the user", err)
	}
}
