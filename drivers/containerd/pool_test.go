package containerd_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
)

// pooled returns a Start that may share its container with others of the same limits.
func (n *node) pooled(script string) *driverpb.Start {
	n.t.Helper()
	start := n.sh(script)
	start.Share = "a task"
	return start
}

// pooledContainers lists the containers that a node keeps for sharing.
func pooledContainers(n *node) []string {
	n.t.Helper()
	conn, ctx := dial(n.t, daemon)
	list, err := conn.ContainerService().List(ctx)
	if err != nil {
		n.t.Fatal(err)
	}
	owner := containerd.Owner(n.driver.(*containerd.Driver))
	var ids []string
	for _, c := range list {
		if c.Labels["run.sheaf/owner"] == owner {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// busyboxWithProgram is busybox with the suite's program.
func busyboxWithProgram(t *testing.T) string {
	t.Helper()
	program, err := os.ReadFile(drivertest.Build(t, "linux", ""))
	if err != nil {
		t.Fatal(err)
	}
	image := containerdtest.Busybox(t)
	image.Files["bin/program"] = program
	return "docker-archive:" + containerdtest.DockerArchive(t, image)
}

func killPid(pid int) error { return syscall.Kill(pid, syscall.SIGKILL) }

// TestPooledContainer: executions of the same kind run in one container, one after another, and the container
// is removed at the end of the stream.
func TestPooledContainer(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	var before []string
	for i := range 20 {
		r := n.session.Run(n.pooled(fmt.Sprintf("readlink /proc/self/ns/pid; echo $$ >&2; exit %d", i)))
		wantExit(t, r, int32(i))
		if string(r.Stderr) == "1\n" {
			t.Error("got PID 1, want a child of the supervisor")
		}
		if i == 0 {
			before = pooledContainers(n)
		}
	}
	if now := pooledContainers(n); len(before) != 1 || !slices.Equal(now, before) {
		t.Errorf("got pooled containers %q, want only the first: %q", now, before)
	}
	other := n.pooled("true")
	other.Share = "another task"
	wantExit(t, n.session.Run(other), 0)
	if now := pooledContainers(n); len(now) != 2 || !slices.Contains(now, before[0]) {
		t.Errorf("with another task: got pooled containers %q, want one more than %q", now, before)
	}
	if err := n.session.Close(); err != nil {
		t.Fatal(err)
	}
	if left := pooledContainers(n); len(left) != 0 {
		t.Errorf("got leftover containers %q, want none", left)
	}
	if left := containerCgroups(t, before[0]); len(left) > 0 {
		t.Errorf("got leftover cgroups %q, want none", left)
	}
	if left, _ := filepath.Glob(filepath.Join(n.stateDir, "containerd", before[0]+"*")); len(left) > 0 {
		t.Errorf("got leftover sockets %q, want none", left)
	}
}

// TestPooledConfinement probes a pooled container: a program is denied everything that is denied in a
// separate container, and also access to its supervisor.
func TestPooledConfinement(t *testing.T) {
	for _, user := range []string{"", "1234", "2147483647"} {
		t.Run("user "+user, func(t *testing.T) {
			n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, user))
			r := n.session.Run(n.pooled(`
				grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/self/status
				echo user $(id -u) of groups $(id -G)
				echo interfaces: $(tail -n +3 /proc/net/dev | cut -d: -f1)
				for f in /x /bin/x /etc/x /sys/x /sys/fs/cgroup/x /sys/fs/cgroup/cgroup.procs \
					/sys/fs/cgroup/memory/cgroup.procs /dev/x /proc/sys/kernel/hostname /proc/1/oom_score_adj; do
					(echo 900 > $f) 2>/dev/null && echo wrote $f
				done
				mkdir -p /mnt 2>/dev/null && echo made /mnt
				mount -t tmpfs none /tmp 2>/dev/null && echo mounted
				busybox umount /tmp 2>/dev/null && echo unmounted
				mknod /tmp/null c 1 3 2>/dev/null && { cat /tmp/null 2>/dev/null && echo read a device; rm /tmp/null; }
				unshare -U true 2>/dev/null && echo made a user namespace
				busybox nsenter -t 1 -m true 2>/dev/null && echo entered
				for f in environ maps mem root/etc/passwd fd/3 exe cwd/bin; do
					head -c 1 /proc/1/$f >/dev/null 2>&1 && echo read /proc/1/$f
				done
				ls /proc/1/fd 2>/dev/null | grep -q . && echo read its files
				busybox renice 19 -p 1 >/dev/null 2>&1 && echo changed its priority
				busybox chrt -b -p 0 1 >/dev/null 2>&1 && echo changed its scheduling
				for s in TERM QUIT INT SEGV STOP KILL; do kill -$s 1 2>/dev/null && [ $(id -u) != 0 ] && echo signalled $s; done
				find / -xdev -name '*sheaf*' -o -xdev -name agent 2>/dev/null
				ls -A /run /tmp /dev/shm
				echo processes: $(ls -d /proc/[0-9]* | wc -l)
				echo x > /tmp/x && cat /tmp/x
			`))
			out, has := string(r.Stdout), "0+$"
			if user == "" {
				has = "0+a80425fb$" // as in Docker
			}
			for _, want := range []string{
				`(?m)^CapInh:\s0+$`, `(?m)^CapPrm:\s` + has, `(?m)^CapEff:\s` + has, `(?m)^CapBnd:\s` + has, `(?m)^CapAmb:\s0+$`,
				`(?m)^NoNewPrivs:\s1$`, `(?m)^Seccomp:\s2$`, `(?m)^interfaces: lo$`, `(?m)^x$`, `(?m)^user ` + cmp.Or(user, "0") + ` `,
				`(?m)^/run:\n\n/tmp:$|(?m)^/dev/shm:\n\n/run:\n\n/tmp:$`,
			} {
				if !regexp.MustCompile(want).MatchString(out) {
					t.Errorf("want a match of %s, got\n%s", want, out)
				}
			}
			if found := regexp.MustCompile(`(?m)^(wrote|made|mounted|unmounted|changed|entered|read|signalled|/.*(agent|sheaf)) ?.*$`).
				FindAllString(out, -1); found != nil {
				t.Errorf("got forbidden operations %q, want none", found)
			}
			if !regexp.MustCompile(`processes: [1-9]\n`).MatchString(out) {
				t.Errorf("want only its own processes, got\n%s", out)
			}
			wantExit(t, r, 0)
			// The supervisor can run the next program.
			wantExit(t, n.session.Run(n.pooled("exit 5")), 5)
		})
	}
}

// TestPooledSupervisorUser: a program that becomes the supervisor's user gains no access to the supervisor.
func TestPooledSupervisorUser(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busyboxWithProgram(t))
	r := n.session.Run(n.pooled(`program attack 2147483647`))
	wantExit(t, r, 0)
	if found := regexp.MustCompile("trace|memory|root|files").FindAll(r.Stdout, -1); found != nil || len(r.Stdout) == 0 {
		t.Errorf("got %s, want no access to the supervisor", r.Stdout)
	}
	wantExit(t, n.session.Run(n.pooled("exit 5")), 5)
}

// TestPooledContainerIsReset: this driver keeps a container after some residues for which drivertest also allows a new one.
func TestPooledContainerIsReset(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busyboxWithProgram(t))
	wantExit(t, n.session.Run(n.pooled("true")), 0)
	before := pooledContainers(n)
	wantExit(t, n.session.Run(n.pooled(`set -e
		for d in /tmp /run /dev/shm; do echo x > $d/x; mkdir $d/d; busybox chmod 700 $d/d $d; done
		echo 1000 > /proc/1/oom_score_adj || true; echo 0 > /proc/1/coredump_filter || true
		test -z "$(program attack | grep -vE 'kill|quit|stop|segv')" # signals do nothing`)), 0)
	wantExit(t, n.session.Run(n.pooled("true")), 0)
	if now := pooledContainers(n); !slices.Equal(now, before) {
		t.Errorf("got pooled containers %q, want %q", now, before)
	}
}

// TestPooledContainerIsKilled: if a container exits while its program runs, the error says so, and the container
// is replaced.
func TestPooledContainerIsKilled(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	start := n.pooled("echo ready; sleep 1000")
	n.session.Start(start)
	n.session.Printed(start.GetExecution(), "ready")
	kill := func() {
		ids := pooledContainers(n)
		if len(ids) != 1 {
			t.Fatalf("got pooled containers %q, want one", ids)
		}
		pid := containerPid(t, daemon, ids[0])
		if err := killPid(pid); err != nil {
			t.Fatal(err)
		}
		await(t, "the container's end", func() bool { return isDead(pid) })
	}
	kill()
	if x := n.session.Wait(start.GetExecution()).Exited; x.GetSignal() != "SIGKILL" || x.GetError() == "" || x.GetNotStarted() {
		t.Errorf("exited = %v, want that its container ended", x)
	}
	wantExit(t, n.session.Run(n.pooled("exit 3")), 3)
	kill() // while it is idle
	wantExit(t, n.session.Run(n.pooled("exit 4")), 4)
}

// TestPooledContainerExitsWithDriver: the pooled containers of a killed driver end with it, and the next driver
// removes the rest.
func TestPooledContainerExitsWithDriver(t *testing.T) {
	hosted := func() *node {
		n, _ := open(t, drivertest.Hosted(t, containerd.Name, containerd.AddressVariable+"="+daemon.Address), t.TempDir(), busybox(t, ""))
		return n
	}
	n := hosted()
	start := n.pooled(tickScript)
	n.session.Start(start)
	n.session.Printed(start.GetExecution(), "tick 3\n")
	d := containerd.New()
	if err := containerd.Init(d, n.stateDir); err != nil {
		t.Fatal(err)
	}
	byOwner := &node{t: t, driver: d, stateDir: n.stateDir}
	ids := pooledContainers(byOwner)
	if len(ids) != 1 {
		t.Fatalf("got pooled containers %q, want one", ids)
	}
	pid := containerPid(t, daemon, ids[0])
	if err := killPid(n.driver.(interface{ Pid() int }).Pid()); err != nil {
		t.Fatal(err)
	}
	_ = n.session.Cancel() // its process has exited
	await(t, "the container's end", func() bool { return isDead(pid) })
	known := &driverpb.Known{Execution: start.GetExecution()}
	second, running := open(t, containerd.New(), n.stateDir, n.image, known)
	if len(running) != 0 {
		t.Errorf("got recovered %q, want none from a pooled container", running)
	}
	if left := pooledContainers(second); len(left) != 0 {
		t.Errorf("got leftover containers %q, want none", left)
	}
	wantExit(t, second.session.Run(second.pooled("exit 6")), 6)
}

// TestPooledUser: in a pooled container, too, an image's user owns the outputs and the scratch directory and can
// read its secrets, wherever they are mounted, and sees only its own files there.
func TestPooledUser(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busyboxWithUsers(t, "worker"))
	for i := range 3 {
		content := fmt.Sprint("of ", i)
		out, in, scratch, secret := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
		for _, dir := range []string{in, secret} {
			if err := os.WriteFile(filepath.Join(dir, "a"), []byte(content), 0o400); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(os.Chmod(secret, 0o500), os.Chmod(filepath.Join(in, "a"), 0o444)); err != nil {
			t.Fatal(err)
		}
		start := n.pooled(
			"id -u; id -g; echo $HOME; ls -A /tmp; cat /in/a /tmp/s/a /file > /out/a && echo x > /tmp/x; echo y > /in/y; echo z > /z; true")
		start.Mounts = []*driverpb.Mount{
			{Source: in, Target: "/in", ReadOnly: true}, {Source: out, Target: "/out"},
			{Source: filepath.Join(in, "a"), Target: "/file", ReadOnly: true},
			{Source: secret, Target: "/tmp/s", ReadOnly: true, Secret: true},
		}
		if i > 0 { // the first one's /tmp is in memory
			start.WorkDir = scratch
		}
		r := n.session.Run(start)
		wantExit(t, r, 0)
		if string(r.Stdout) != "1234\n2345\n/tmp\ns\n" || strings.Count(string(r.Stderr), "Read-only file system") != 2 {
			t.Errorf("got stdout %q and stderr %q, want the image's user and two read-only errors", r.Stdout, r.Stderr)
		}
		if got, err := os.ReadFile(filepath.Join(out, "a")); err != nil || string(got) != content+content+content {
			t.Errorf("got output %q, %v, want %q three times", got, err, content)
		}
		if got, err := os.ReadFile(filepath.Join(scratch, "tmp", "x")); i > 0 && (err != nil || string(got) != "x\n") {
			t.Errorf("got scratch file %q, %v, want x", got, err)
		}
	}
	if now := pooledContainers(n); len(now) != 1 {
		t.Errorf("got pooled containers %q, want one", now)
	}
}

// TestPooledHostNetwork: connections in the host's network do not keep a container from being reused.
func TestPooledHostNetwork(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	hostNet, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		start := n.pooled("readlink /proc/self/ns/net")
		start.Network = "host"
		if r := n.session.Run(start); string(r.Stdout) != hostNet+"\n" {
			t.Errorf("got network namespace %q, want %s", r.Stdout, hostNet)
		}
	}
	if now := pooledContainers(n); len(now) != 1 {
		t.Errorf("got pooled containers %q, want one", now)
	}
}

// TestPooledCannotStart: if a program cannot be started, the reason is the same as in a separate container.
func TestPooledCannotStart(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	for command, want := range map[string]string{"/no/such": "no such file", "nosuch": "not found in $PATH", "/etc": "permission denied"} {
		start := n.start(command)
		start.Share = "a task"
		x := n.session.Run(start).Exited
		if !x.GetNotStarted() || !strings.HasPrefix(x.GetError(), `exec: "`+command) || !strings.Contains(x.GetError(), want) {
			t.Errorf("%s: got %v, want not started with %q", command, x, want)
		}
	}
	start := n.pooled("true")
	start.Mounts = []*driverpb.Mount{{Source: "/nonexistent", Target: "/in"}}
	if x := n.session.Run(start).Exited; !x.GetNotStarted() || !strings.Contains(x.GetError(), "/nonexistent") {
		t.Errorf("missing input: got %v, want not started with its path", x)
	}
	wantExit(t, n.session.Run(n.pooled("exit 3")), 3)
}
