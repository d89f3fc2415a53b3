package wasm

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// tryConfined is the body of a process that confines itself to a directory and prints its remaining abilities.
func tryConfined(dir string) {
	s := setupMessage{confine: canConfine(), readOnly: []string{dir + "/ro"}, writable: []string{dir + "/rw"}}
	if err := restrict(s); err != nil {
		fmt.Println(err)
	}
	attempt := func(desc string, err error) { fmt.Println(desc, err == nil) }
	_, err := os.ReadFile(dir + "/ro/file")
	attempt("read-only: read", err)
	attempt("read-only: write", os.WriteFile(dir+"/ro/new", nil, 0o644))
	attempt("writable: write", os.WriteFile(dir+"/rw/new", nil, 0o644))
	attempt("writable: move", errors.Join(os.Mkdir(dir+"/rw/d", 0o755), os.Rename(dir+"/rw/new", dir+"/rw/d/new")))
	_, err = os.ReadFile(dir + "/file")
	attempt("outside: read", err)
	_, err = os.ReadFile("/etc/passwd")
	attempt("host: read", err)
	conn, err := net.Dial("tcp", os.Getenv("LISTENER"))
	if err == nil {
		conn.Close()
	}
	attempt("network: connect", err)
	os.Exit(0)
}

func TestConfinement(t *testing.T) {
	dir := t.TempDir()
	mustWrite(t, dir+"/ro/file", "x")
	mustWrite(t, dir+"/rw/file", "x")
	mustWrite(t, dir+"/file", "x")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	cmd := exec.Command("/proc/self/exe", "try-confined", dir)
	cmd.Env = append(os.Environ(), "LISTENER="+l.Addr().String())
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	// Without Landlock nothing is rejected; guestfs and wazero are the barriers then.
	free := fmt.Sprint(!canConfine())
	want := "read-only: read true\nread-only: write " + free + "\nwritable: write true\nwritable: move true\n" +
		"outside: read " + free + "\nhost: read " + free + "\nnetwork: connect " + fmt.Sprint(landlockABI() < 4) + "\n"
	if string(out) != want {
		t.Errorf("can do\n%swant\n%s", out, want)
	}
}

// dieWhileBusy is the body of a driver process that runs an endless module, prints the worker's process ID, and
// waits to be killed.
func dieWhileBusy(state, module string) {
	d := New(Options{}).(*Driver)
	config := []byte(`{"module": "` + module + `"}`)
	p, err := d.Prepare(context.Background(), &driverpb.PrepareRequest{ConfigJson: config, StateDir: state})
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	commands, events := make(chan *driverpb.Command), make(chan *driverpb.Event)
	go d.Execute(context.Background(), commands, events)
	commands <- &driverpb.Command{Body: &driverpb.Command_Start{Start: &driverpb.Start{Execution: "a", Handle: p.Handle,
		ConfigJson: config}}}
	<-events // Started
	d.pool.mu.Lock()
	for c := range d.pool.busy {
		fmt.Println("pid", c.cmd.Process.Pid)
	}
	d.pool.mu.Unlock()
	select {}
}

// A killed driver leaves no worker behind, not even one in an endless loop that never calls its host. When memory runs
// out, the kernel prefers the worker to the driver.
func TestNoWorkerOutlivesItsDriver(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	state := newState(t)
	defer removeStaleCgroups(state) // a worker gets one after a while
	cmd := exec.Command("sh", "-c", `echo 300 >/proc/self/oom_score_adj && exec "$@"`, "sh", self, "die-busy", state,
		writeFile(t, "m.wasm", loopModule))
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var pid int
	if _, err := fmt.Fscanf(out, "pid %d", &pid); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the guest loops", func() bool { return cpuSeconds(pid) > 0 })
	if score, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid)); err != nil || string(score) != "800\n" {
		t.Errorf("the worker of a driver with 300 scores %q, %v, want 800", score, err)
	}
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // reports that it was killed
	waitFor(t, "the worker is gone", func() bool {
		state, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err != nil || strings.Contains(string(state), ") Z ")
	})
}

// cpuSeconds returns a process's user time in hundredths of a second.
func cpuSeconds(pid int) int {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, rest, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(rest)
	if len(fields) < 12 {
		return 0
	}
	n, _ := strconv.Atoi(fields[11])
	return n
}

// The next driver kills workers that outlived their driver after all, but not those of another agent.
func TestRecoverKillsLeftovers(t *testing.T) {
	state := newState(t)
	script := []string{"/bin/sh", "-c", "while :; do sleep 1; done", "worker"}
	// Started through another shell, so that it is not a child of this process.
	leave := func(dir string) int {
		out, err := exec.Command("/bin/sh", "-c", `"$@" >/dev/null 2>&1 & echo $!`, "sh", script[0], script[1], script[2], script[3],
			dir).Output()
		if err != nil {
			t.Fatal(err)
		}
		pid, err := strconv.Atoi(strings.TrimSpace(string(out)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) })
		return pid
	}
	runs := func(pid int) bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err == nil && !strings.Contains(string(stat), ") Z ")
	}
	ownWorker, other := leave(state), leave(filepath.Dir(state))
	waitFor(t, "both are shells", func() bool { return len(commandLine(ownWorker)) == 5 && len(commandLine(other)) == 5 })
	d := newDriver(t, Options{Worker: script})
	r, err := d.Recover(context.Background(), &driverpb.RecoverRequest{StateDir: state, Known: []*driverpb.Known{{Execution: "a"}}})
	if err != nil || len(r.Running) > 0 {
		t.Errorf("recover = %v, %v, want nothing running", r, err)
	}
	waitFor(t, "the leftover is gone", func() bool { return !runs(ownWorker) })
	if !runs(other) {
		t.Error("another agent's worker was killed, want it running")
	}
}

func commandLine(pid int) []string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return strings.Split(strings.TrimSuffix(string(b), "\x00"), "\x00")
}
