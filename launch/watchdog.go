package launch

import (
	"fmt"
	"io"
	"os/exec"
	"slices"
	"sync"
)

// StartWatchdog starts a process that runs a shell script as soon as this process has ended, also after kill -9. The script gets args as
// $1 and so on, and its output is discarded. finish runs it now, and waits for it; it may be called more than once.
func StartWatchdog(script string, args ...string) (finish func() error, err error) {
	end, err := StartOptionalWatchdog(script, args...)
	if err != nil {
		return nil, err
	}
	return sync.OnceValue(func() error { return end(true) }), nil
}

// StartOptionalWatchdog is [StartWatchdog] for work that this process may do itself. Call end once, and say whether the script must run.
func StartOptionalWatchdog(script string, args ...string) (end func(isNeeded bool) error, err error) {
	cmd := exec.Command("sh", slices.Concat([]string{"-c", "trap '' HUP INT TERM; ! read -r line || exit 0; " + script, "sheaf-watchdog"},
		args)...)
	cmd.Dir, cmd.Env = "/", controlEnv() // it may call scancel
	detach(cmd)
	pipe, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start the watchdog: %w", err)
	}
	return func(isNeeded bool) error {
		if !isNeeded {
			_, _ = io.WriteString(pipe, "\n") // otherwise the script repeats the work
		}
		_ = pipe.Close() // nothing is buffered
		return cmd.Wait()
	}, nil
}
