package containerexec

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/internal/engine"
)

// TestEngineThatRunsNoContainer has scripts in the place of docker. None starts init, so none may count as a success, or hang the task.
func TestEngineThatRunsNoContainer(t *testing.T) {
	const hang = `while [ -e "$0" ]; do sleep 0.1; done`
	start, removal := startTimeout, removalTimeout
	t.Cleanup(func() { startTimeout, removalTimeout = start, removal })
	for name, c := range map[string]struct {
		script, want string
		stop         bool
	}{
		"succeeds":         {script: "exit 0", want: "could not start the container: exit code 0"},
		"fails":            {script: "echo no space left >&2; exit 125", want: "could not start the container: no space left"},
		"hangs":            {script: hang, want: "has started no container for"},
		"hangs after stop": {script: hang, stop: true},
	} {
		t.Run(name, func(t *testing.T) {
			startTimeout, removalTimeout = time.Hour, 10*time.Millisecond
			if name == "hangs" {
				startTimeout = 100 * time.Millisecond
			}
			d := New()
			d.Engine = &engine.Engine{Program: filepath.Join(t.TempDir(), "docker")}
			if err := os.WriteFile(d.Engine.Program, []byte("#!/bin/sh\n"+c.script), 0o700); err != nil {
				t.Fatal(err)
			}
			d.AllowOCIRuntime()
			d.program, d.prepared[""] = d.Engine.Program, &image{}
			if _, err := d.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: t.TempDir()}); err != nil {
				t.Fatal(err)
			}
			session := drivertest.Open(t, d)
			session.Start(&driverpb.Start{Execution: "e", ConfigJson: []byte(`{"image": "i", "args": ["true"]}`)})
			if c.stop {
				session.Stop("e", "SIGTERM", time.Hour)
			}
			x := session.Wait("e").Exited
			if x.GetNotStarted() == c.stop || !strings.Contains(x.GetError(), c.want) || c.stop && x.GetSignal() != "SIGTERM" {
				t.Errorf("got %v, want a task that was stopped or did not start, with %q", x, c.want)
			}
		})
	}
}

// TestVolumeProtectionSparesMounts: the task's mounts are the user's own files.
func TestVolumeProtectionSparesMounts(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"volume/mount", "other/below"} {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("other/below", dir+"/link"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Chmod(dir+"/volume", 0o755) })
	var mounts []checkedMount
	for _, name := range []string{"volume/mount", "other"} {
		source, _ := filepath.EvalSymlinks(filepath.Join(dir, name))
		m, err := newCheckedMount(&driverpb.Mount{Source: source})
		if err != nil {
			t.Fatal(err)
		}
		mounts = append(mounts, m)
	}
	if err := (task{Mounts: mounts}).protectVolume(dir + "/volume"); err != nil {
		t.Fatal(err)
	}
	for _, isRootWritable := range []bool{false, true} { // the output in it would be lost
		if err := (task{Mounts: mounts, MayWriteAll: isRootWritable}).protectVolume(dir + "/link"); err == nil {
			t.Error("got no error for a volume that a link leads into a mount, want one")
		}
	}
	for name, want := range map[string]bool{"volume": false, "volume/mount": true, "other/below": true} {
		var st syscall.Stat_t
		err := syscall.Stat(filepath.Join(dir, name), &st)
		if got := int(st.Uid) == os.Geteuid() && st.Mode&0o200 != 0; err != nil || got != want {
			t.Errorf("%s: got the owner %d, mode %o and %v, want writable for this user: %v", name, st.Uid, st.Mode, err, want)
		}
	}
}
