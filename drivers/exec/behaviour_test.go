package exec_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// open returns a session on a driver in this process. Its cgroups belong to the test.
func open(t *testing.T) *drivertest.Session {
	t.Helper()
	d := exec.New()
	if _, err := d.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	return drivertest.Open(t, d)
}

func shell(t *testing.T, id, script string) *driverpb.Start {
	t.Helper()
	return &driverpb.Start{Execution: id, ConfigJson: config(t, "sh", "-c", script), MemoryBytes: 64 << 20, Pids: 32, CpuMhz: 100}
}

func TestStartErrors(t *testing.T) {
	needs.Root(t)
	dir := t.TempDir()
	for name, content := range map[string]string{"plain": "x", "garbage": "\x01\x02\x03", "script": "#!/no/such/interpreter\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"garbage", "script"} {
		if err := os.Chmod(filepath.Join(dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	s := open(t)
	tests := []struct {
		command, workDir string
		mounts           []*driverpb.Mount
		wantMsg          []string
	}{
		{command: "no-such-command", wantMsg: []string{`"no-such-command"`, "PATH"}},
		{command: "/no/such/command", wantMsg: []string{`"/no/such/command"`, "does not exist"}},
		{command: dir + "/plain", wantMsg: []string{"plain", "not an executable"}},
		{command: dir, wantMsg: []string{"not an executable"}},
		{command: dir + "/garbage", wantMsg: []string{"garbage", "neither a program for this machine"}},
		{command: dir + "/script", wantMsg: []string{"script", "interpreter"}},
		{command: "true", workDir: "/no/such/directory", wantMsg: []string{"/no/such/directory"}},
		{command: "true", mounts: []*driverpb.Mount{{Source: "/no/such/source", Target: "/in"}},
			wantMsg: []string{"/no/such/source", "/in"}},
		{command: "true", mounts: []*driverpb.Mount{{Source: dir, Target: "../out"}}, wantMsg: []string{"../out", "clean"}},
		{command: "true", mounts: []*driverpb.Mount{{Source: dir, Target: "/a/../etc"}}, wantMsg: []string{"/a/../etc", "clean"}},
		{command: "true", mounts: []*driverpb.Mount{{Source: dir, Target: "/"}}, wantMsg: []string{"root"}},
		{command: "true", mounts: []*driverpb.Mount{{Source: dir, Target: "/etc/hostname/x"}}, wantMsg: []string{"/etc/hostname"}},
	}
	for i, tt := range tests {
		x := s.Run(&driverpb.Start{Execution: fmt.Sprint("r.0.", i), ConfigJson: config(t, tt.command), WorkDir: tt.workDir,
			Mounts: tt.mounts}).Exited
		if !x.GetNotStarted() || x.GetExitCode() != -1 {
			t.Errorf("%v: %v, want not started", tt, x)
		}
		for _, part := range tt.wantMsg {
			if !strings.Contains(x.GetError(), part) {
				t.Errorf("%q %v: error %q, want it to contain %q", tt.command, tt.mounts, x.GetError(), part)
			}
		}
	}
	long := &driverpb.Start{Execution: "r.2.1", ConfigJson: config(t, "true"), Env: []string{"A=" + strings.Repeat("x", 200_000)}}
	if x := s.Run(long).Exited; !x.GetNotStarted() || !strings.Contains(x.GetError(), "longer than this machine passes to a program") {
		t.Errorf("long variable: got %v, want not started with the reason", x)
	}
	if x := s.Run(shell(t, "r.1.1", "exit 7")).Exited; x.GetExitCode() != 7 {
		t.Errorf("after all those: %v, want exit code 7", x)
	}
}

// A task's processes end with it, even one in its own session that has closed all its files.
func TestNothingIsLeftBehind(t *testing.T) {
	s := open(t)
	r := s.Run(shell(t, "r.0.1", `setsid sleep 1000 >/dev/null 2>&1 </dev/null & echo $!; sleep 1000 & echo $!`))
	if r.Exited.GetExitCode() != 0 {
		t.Fatalf("got %v with stderr %q, want exit code 0", r.Exited, r.Stderr)
	}
	for _, pid := range pids(t, string(r.Stdout)) {
		waitGone(t, pid)
	}
}

// The pages of files that a program has written stay in memory. They neither raise nor lower the peak of the next one.
func TestPeakIsTheProgramsOwn(t *testing.T) {
	needs.Root(t)
	s := open(t)
	file := filepath.Join(t.TempDir(), "written")
	for i, tt := range []struct {
		script           string
		minPeak, maxPeak int64 // MiB
	}{
		{"head -c 40M /dev/zero >" + file, 36, 64},
		{"head -c 32M /dev/zero | tail -c 32M >/dev/null", 30, 64},
		{"true", -1, 16}, // 0 if it is hidden by the pages
	} {
		start := shell(t, fmt.Sprint("r.", i, ".1"), tt.script)
		start.CpuMhz = 1000
		x := s.Run(start).Exited
		if got := x.GetPeakMemoryBytes(); x.GetExitCode() != 0 || got <= tt.minPeak<<20 || got > tt.maxPeak<<20 {
			t.Errorf("%s: %v, want a peak between %d and %d MiB", tt.script, x, tt.minPeak, tt.maxPeak)
		}
	}
}

// When memory runs out, the kernel prefers every process of a program to the agent.
func TestKilledBeforeTheAgent(t *testing.T) {
	score := func(pid string) string {
		b, err := os.ReadFile("/proc/" + pid + "/oom_score_adj")
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(b))
	}
	agentScore, err := strconv.Atoi(score("self"))
	if err != nil {
		t.Fatal(err)
	}
	s := open(t)
	// The driver raises the score after the start. A child that is forked meanwhile may keep the old one.
	s.Start(shell(t, "r.0.1", fmt.Sprintf(
		`while grep -qx -e %d /proc/$$/oom_score_adj; do :; done; sleep 1000 & echo $$ $! ready; wait`, agentScore)))
	s.Printed("r.0.1", "ready")
	for _, pid := range strings.Fields(s.Stdout("r.0.1"))[:2] {
		if got := score(pid); got != strconv.Itoa(agentScore+500) {
			t.Errorf("agent score %d: got %s for a task's process, want 500 more", agentScore, got)
		}
	}
	s.Stop("r.0.1", "SIGKILL", 0)
	s.Wait("r.0.1")
}

func pids(t *testing.T, data string) (list []int) {
	t.Helper()
	for field := range strings.FieldsSeq(data) {
		n, err := strconv.Atoi(field)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, n)
	}
	return list
}

func TestStopReachesTheShellsChildren(t *testing.T) {
	s := open(t)
	s.Start(shell(t, "r.0.1", `sleep 1000 & echo ready; wait; echo never`))
	s.Printed("r.0.1", "ready")
	s.Stop("r.0.1", "", time.Hour)
	if r := s.Wait("r.0.1"); r.Exited.GetSignal() != "SIGTERM" || bytes.Contains(r.Stdout, []byte("never")) {
		t.Errorf("%v, stdout %q, want an end by SIGTERM", r.Exited, r.Stdout)
	}
}

// A Stop that comes directly after its Start is not lost.
func TestStopImmediately(t *testing.T) {
	s := open(t)
	for i := range 50 {
		id := fmt.Sprint("r.", i, ".1")
		s.Start(shell(t, id, "exec sleep 1000"))
		s.Stop(id, "SIGKILL", 0)
	}
	for i := range 50 {
		if x := s.Wait(fmt.Sprint("r.", i, ".1")).Exited; x.GetSignal() != "SIGKILL" {
			t.Errorf("%v, want SIGKILL", x)
		}
	}
}

// The rest of a program's output in its pipes is forwarded however late that is: the receiver may be slow.
func TestOutputIsNotLostWithTime(t *testing.T) {
	t.Cleanup(exec.SetPipeDrainTimeout(0)) // the time is over as soon as the program exits
	s := open(t)
	const n = 60000 // less than the capacity of a pipe
	for i := range 50 {
		r := s.Run(shell(t, fmt.Sprint("r.", i, ".1"), fmt.Sprintf("exec head -c %d /dev/zero", n)))
		if len(r.Stdout) != n {
			t.Fatalf("got %d bytes, want %d; %v", len(r.Stdout), n, r.Exited)
		}
	}
}

func TestOwnPathAndWorkDir(t *testing.T) {
	bin, dir := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "mine"), []byte("#!/bin/sh\npwd; echo $PATH\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	s := open(t)
	start := &driverpb.Start{Execution: "r.0.1", ConfigJson: config(t, "mine"), Env: []string{"PATH=" + bin + ":/bin"}, WorkDir: dir}
	if r := s.Run(start); string(r.Stdout) != dir+"\n"+bin+":/bin\n" {
		t.Errorf("got stdout %q, %v, want the given directory and PATH", r.Stdout, r.Exited)
	}
	if r := s.Run(shell(t, "r.1.1", "echo $PATH")); !strings.HasPrefix(string(r.Stdout), "/usr/local/sbin:") {
		t.Errorf("got stdout %q, %v, want the default PATH", r.Stdout, r.Exited)
	}
}

// A new mount point in a directory of the host keeps the directory's other entries, and the host never sees
// it.
func TestMountPointsInAHostsDirectory(t *testing.T) {
	needs.Root(t)
	parent, in := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(parent, "kept"), []byte("host's"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("kept", filepath.Join(parent, "link")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(in, "a"), []byte("input"), 0o644); err != nil {
		t.Fatal(err)
	}
	s := open(t)
	for i := range 3 {
		start := shell(t, fmt.Sprint("r.", i, ".1"), fmt.Sprintf("cat %[1]s/link %[1]s/new/deep/a /in.txt", parent))
		start.Mounts = []*driverpb.Mount{
			{Source: in, Target: parent + "/new/deep", ReadOnly: true},
			{Source: filepath.Join(in, "a"), Target: "/in.txt", ReadOnly: true},
		}
		if r := s.Run(start); string(r.Stdout) != "host'sinputinput" {
			t.Errorf("got stdout %q, stderr %q, %v, want the host's file and both inputs", r.Stdout, r.Stderr, r.Exited)
		}
	}
	if r := s.Run(shell(t, "r.9.1", "ls -d /in.txt "+parent+"/new")); r.Exited.GetExitCode() == 0 {
		t.Errorf("execution without mounts: got %q, want no access to another's mounts", r.Stdout)
	}
	if _, err := os.Lstat(parent + "/new"); err == nil {
		t.Error("the mount point exists on the host, want it only in the view")
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(mounts)) { // others may mount meanwhile
		if strings.Contains(line, parent) || strings.Contains(line, in) || strings.Contains(line, "/in.txt") {
			t.Errorf("got mount %s on the host, want none", line)
		}
	}
}

// The programs of a killed driver end with it, and the next driver exits those that escaped.
func TestKilledDriver(t *testing.T) {
	needs.Root(t)
	state := t.TempDir()
	first := drivertest.Hosted(t, "exec")
	recoverAt(t, first, state)
	s := drivertest.Open(t, first)
	s.Start(shell(t, "r.0.1", "setsid sleep 1000 >/dev/null 2>&1 & echo $! $$ ready; wait"))
	s.Printed("r.0.1", "ready")
	var orphanPid, main int
	if _, err := fmt.Sscan(s.Stdout("r.0.1"), &orphanPid, &main); err != nil {
		t.Fatal(err)
	}
	groups := driverCgroups(t, main)
	if len(groups) == 0 {
		t.Fatalf("process %d: got no cgroup of the driver, want one", main)
	}
	if err := syscall.Kill(first.Pid(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := s.Cancel(); err == nil {
		t.Error("got no error from Execute after its process was killed, want one")
	}
	second := drivertest.Hosted(t, "exec")
	recoverAt(t, second, state)
	for _, pid := range []int{orphanPid, main} {
		waitGone(t, pid)
	}
	for _, dir := range groups {
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("got leftover cgroup %s, want none", dir)
		}
	}
}

// TestSameStatePath: agents that had different directories at one path, as in mount namespaces, killed each other's tasks.
func TestSameStatePath(t *testing.T) {
	needs.Root(t)
	state := filepath.Join(t.TempDir(), "state")
	first := drivertest.Hosted(t, "exec")
	recoverAt(t, first, state)
	s := drivertest.Open(t, first)
	s.Start(shell(t, "r.0.1", "echo $$ ready; exec sleep 1000"))
	s.Printed("r.0.1", "ready")
	var pid int
	if _, err := fmt.Sscan(s.Stdout("r.0.1"), &pid); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(state, state+"-first"); err != nil {
		t.Fatal(err)
	}
	recoverAt(t, drivertest.Hosted(t, "exec"), state)
	if err := syscall.Kill(pid, 0); err != nil || len(driverCgroups(t, pid)) == 0 {
		t.Errorf("got %v or no cgroup for the task of the first driver, want it running", err)
	}
}

// driverCgroups returns the directories of the driver's cgroups that contain a process.
func driverCgroups(t *testing.T, pid int) (dirs []string) {
	t.Helper()
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(data)) {
		_, path, _ := strings.Cut(strings.TrimSpace(line), "/") // after the hierarchy's number and controllers
		if !strings.Contains(path, "sheaf/exec-") {
			continue
		}
		for _, top := range []string{"/sys/fs/cgroup/", "/sys/fs/cgroup/*/"} {
			found, _ := filepath.Glob(top + path)
			dirs = append(dirs, found...)
		}
	}
	return dirs
}

func recoverAt(t *testing.T, h *plugin.Host, state string) {
	t.Helper()
	if _, err := h.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: state}); err != nil {
		t.Fatal(err)
	}
}

// waitGone expects that a process has exited or is ending. It leaves its cgroup a moment before its end is
// visible; a process that was not killed would stay.
func waitGone(t *testing.T, pid int) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) { // polls another process
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		_, rest, _ := strings.Cut(string(stat), ") ")
		if err != nil || strings.HasPrefix(rest, "Z") || strings.HasPrefix(rest, "X") { // it has not been reaped yet
			return
		}
		if time.Now().After(deadline) {
			t.Errorf("process %d: got %s, want it gone", pid, stat)
			return
		}
	}
}
