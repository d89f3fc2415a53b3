package request

import (
	"errors"
	"os"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
)

// Remote says how tasks on other machines find their files.
type Remote struct {
	Projects []string
	SharedFS bool // never set for tasks on this machine
	Detach   bool
}

func (f *Remote) bind(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.Projects, "project", nil,
		"with -on: send this `DIR` with the command, whatever its size; default: . up to 100 MiB")
	flags.BoolVar(&f.SharedFS, "shared-fs", false, "with -on: the nodes see your files, so tasks run in your directory and nothing is sent")
	flags.BoolVar(&f.Detach, "detach", false, "with -shared-fs: submit the run, print its ID, and exit")
}

func (r *Request) checkRemote(ui *output.UI) error {
	if r.On.Standing && r.Failure.Checkpoint && r.Resume.SkipsItems() {
		runs := "earlier runs on the cluster: those"
		if r.Remote.SharedFS { // nothing is sent
			runs = "earlier runs: on a cluster they"
		}
		ui.Warnf("tasks start without the checkpoints of %s pass only between the attempts of one run\n"+
			"add -retries to continue after a failure", runs)
	}
	for _, dir := range r.Remote.Projects {
		info, err := os.Stat(dir)
		if err != nil {
			return exit.Usagef("-project %q: %v\nname a directory of this machine", dir, errors.Unwrap(err))
		}
		if !info.IsDir() {
			return exit.Usagef("-project %q: it is not a directory\nsend a file with -with", dir)
		}
	}
	if r.Remote.Detach {
		return r.checkDetach()
	}
	return nil
}

// checkDetach rejects the flags with which -detach would lose results.
func (r *Request) checkDetach() error {
	switch {
	case !r.On.Standing || !r.Remote.SharedFS:
		return exit.Usagef("-detach needs -on cluster and -shared-fs: otherwise this command has to stay for the results")
	case r.Output.Dir != "":
		return exit.Usagef("-detach cannot be combined with -o: this command moves the outputs into place\nlet the tasks write their files")
	case r.Pieces.IsSet():
		return exit.Usagef("-detach cannot be combined with -pipe and -records: this command keeps the pieces")
	case r.Resume.SkipsItems():
		return exit.Usagef("-detach cannot be combined with -resume and -only-failed: this command records what has finished\n" +
			"to run the failed partitions again, use `agent job retry`")
	}
	return nil
}
