package localagent

import (
	"cmp"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// Shell makes exec tasks behave like commands of the caller's shell.
type Shell = localexec.Shell

// PipelineShell returns the shell of a local pipeline. cores is 0 for all.
func PipelineShell(cores int) *Shell {
	state := slices.DeleteFunc(statedir.Roots(), func(dir string) bool {
		_, err := os.Stat(dir)
		return err != nil
	})
	return &Shell{Env: os.Environ(), Cores: cores, FollowDirLinks: true, Unfollowed: state, SparesHome: true,
		MayFollow: func(input, target string) bool { return !ignore.LinksToSecret(input, target) }}
}

// ShellResources returns the resources of a task that needs that many cores, and has no limit but that of its memory, if it is not 0.
// It reserves the minimum of everything else, so that only the cores decide how many tasks run concurrently.
func ShellResources(cores int, memory sheaf.Size) sheaf.Resources {
	r := sheaf.Resources{CPU: 1, Cores: max(cores, 1), Memory: cmp.Or(memory, 4<<20), Disk: 1 << 20, Pids: 1,
		Unlimited: []string{"disk", "pids"}}
	if memory == 0 {
		r.Unlimited = append(r.Unlimited, "memory")
	}
	return r
}

// TerminateOnHangup turns SIGHUP into SIGTERM until stop is called, so that closing the terminal stops the tasks and removes their
// files. Under nohup it does nothing, and tasks ignore SIGHUP too.
func TerminateOnHangup() (stop func()) {
	if signal.Ignored(syscall.SIGHUP) {
		return func() {}
	}
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	go func() {
		for range hangups {
			if self, err := os.FindProcess(os.Getpid()); err == nil {
				_ = self.Signal(syscall.SIGTERM) // a process may always signal itself
			}
		}
	}()
	return func() {
		signal.Stop(hangups)
		close(hangups)
	}
}
