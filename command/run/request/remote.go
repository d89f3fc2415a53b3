package request

import (
	"errors"
	"os"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
)

// Remote says how tasks on other machines find their files.
type Remote struct {
	Direct   bool
	Projects []string
	SharedFS bool // never set for tasks on this machine
	// Detach means that the command only submits its run, which a standing cluster then finishes alone.
	Detach bool
}

func (f *Remote) bind(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.Projects, "project", nil,
		"with -on: send this `DIR` with the command, whatever its size; default: . up to 100 MiB")
	flags.BoolVar(&f.SharedFS, "shared-fs", false, "with -on: the nodes see your files, so tasks run in your directory and nothing is sent")
	flags.BoolVar(&f.Direct, "direct", false,
		"with -on and a bucket as -o: nodes upload their outputs themselves, with their own credentials")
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
	if r.Remote.Direct && r.Output.Bucket == nil {
		return exit.Usagef("-direct needs a bucket as -o\nadd -o s3://BUCKET/PREFIX, or leave -direct out")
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
	return nil
}
