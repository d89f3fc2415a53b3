package secret

import (
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf"
)

// janitorScript waits for the end of its stdin, which the kernel closes also after kill -9.
const janitorScript = `trap '' HUP INT TERM; read -r _; rm -rf "$1"; rmdir "$0"`

// startJanitor starts the process that removes the files of a run after this one. The caller holds f.mu.
func (f *Files) startJanitor(run sheaf.RunID) {
	if f.janitors[run] != nil {
		return
	}
	cmd := exec.Command("/bin/sh", "-c", janitorScript, f.dir, filepath.Join(f.dir, string(run)))
	cmd.Env, cmd.Dir, cmd.SysProcAttr = []string{"PATH=" + localexec.DefaultPath}, "/", &syscall.SysProcAttr{Setsid: true}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return
	}
	wait, err := proctree.StartHelper(cmd)
	if err != nil { // a pod may have no shell, but its memory ends with it
		return
	}
	if f.janitors == nil {
		f.janitors = map[sheaf.RunID]func(){}
	}
	f.janitors[run] = func() {
		_ = stdin.Close() // nothing was written
		_ = wait()        // rmdir fails if another run has files
	}
}

// stopJanitor is called with f.mu held.
func (f *Files) stopJanitor(run sheaf.RunID) {
	if stop := f.janitors[run]; stop != nil {
		stop()
		delete(f.janitors, run)
	}
}
