package launch

import (
	"fmt"
	"os/exec"
	"slices"
	"sync"
)

// StartWatchdog starts a process that runs a shell script as soon as this process has ended, also after kill -9. The script gets args as
// $1 and so on, and its output is discarded. finish runs it now, and waits for it; it may be called more than once.
func StartWatchdog(script string, args ...string) (finish func() error, err error) {
	cmd := exec.Command("sh", slices.Concat([]string{"-c", "trap '' HUP INT TERM; read -r line; " + script, "sheaf-watchdog"}, args)...)
	cmd.Dir, cmd.Env = "/", controlEnv() // it may call scancel
	detach(cmd)
	pipe, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start the watchdog: %w", err)
	}
	return sync.OnceValue(func() error {
		_ = pipe.Close() // nothing was written
		return cmd.Wait()
	}), nil
}
