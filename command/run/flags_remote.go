package run

import (
	"errors"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
)

// remoteFlags say how tasks on other machines find their files.
type remoteFlags struct {
	projects []string
	sharedFS bool
	detach   bool
	slurm    slurmFlags
}

func (f *remoteFlags) bind(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.projects, "project", nil,
		"with -on: send this `DIR` with the command, whatever its size; default: . up to 100 MiB")
	flags.BoolVar(&f.sharedFS, "shared-fs", false, "with -on: the nodes see your files, so tasks run in your directory and nothing is sent")
	flags.BoolVar(&f.detach, "detach", false, "with -shared-fs: submit the run, print its ID, and exit")
	f.slurm.bind(flags)
}

// uploadsFiles reports whether the tasks see only the files that are sent to them.
func (r *Runner) uploadsFiles() bool { return r.taskFlags.on != localName && !r.remoteFlags.sharedFS }

// checkRemoteFlags rejects the combinations that would lose results.
func (r *Runner) checkRemoteFlags() error {
	if r.taskFlags.on == clusterName && r.failureFlags.checkpoint && (r.resumeFlags.resume || r.resumeFlags.onlyFailed) {
		runs := "earlier runs on the cluster: those"
		if r.remoteFlags.sharedFS { // nothing is sent
			runs = "earlier runs: on a cluster they"
		}
		r.UI.Warnf("tasks start without the checkpoints of %s pass only between the attempts of one run\n"+
			"add -retries to continue after a failure", runs)
	}
	f := &r.remoteFlags
	for _, dir := range f.projects {
		if info, err := os.Stat(dir); err != nil {
			return exit.Usagef("-project %q: %v\nname a directory of this machine", dir, errors.Unwrap(err))
		} else if !info.IsDir() {
			return exit.Usagef("-project %q: it is not a directory\nsend a file with -with", dir)
		}
	}
	if r.taskFlags.on == slurmName {
		if err := f.slurm.check(r.failureFlags.timeout); err != nil {
			return err
		}
	}
	switch {
	case !f.detach:
	case r.taskFlags.on != clusterName || !f.sharedFS:
		return exit.Usagef("-detach needs -on cluster and -shared-fs: otherwise this command has to stay for the results")
	case r.outputFlags.dir != "":
		return exit.Usagef("-detach cannot be combined with -o: this command moves the outputs into place\nlet the tasks write their files")
	case r.pieceFlags.isSet():
		return exit.Usagef("-detach cannot be combined with -pipe and -records: this command keeps the pieces")
	case r.resumeFlags.resume || r.resumeFlags.onlyFailed:
		return exit.Usagef("-detach cannot be combined with -resume and -only-failed: this command records what has finished\n" +
			"to run the failed partitions again, use `agent job retry`")
	}
	return nil
}

// warnIgnoredRemote warns about the flags that have no effect on the target.
func (r *Runner) warnIgnoredRemote(c *cobra.Command) {
	r.warnIgnoredSlurm(c)
	switch {
	case r.taskFlags.on == localName:
		r.UI.WarnIgnored(c, "without -on: tasks run in your directory", "project", "shared-fs")
	case r.remoteFlags.detach:
		r.UI.WarnIgnored(c, "with -detach", "project", "unordered", "tag", "with", "ignore")
	case r.taskFlags.on == slurmName:
		r.UI.WarnIgnored(c, "with -on slurm: tasks run in your directory", "project")
	case r.remoteFlags.sharedFS:
		r.UI.WarnIgnored(c, "with -shared-fs", "project")
	}
}
