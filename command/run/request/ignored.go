package request

import (
	"slices"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
)

// WarnIgnoredOnTarget warns about the flags that have no effect on the target.
func (r *Request) WarnIgnoredOnTarget(ui *output.UI, set *pflag.FlagSet) {
	switch {
	case r.On.Local:
		ignored.Here.Warn(ui, set)
	case r.Remote.Detach:
		ignored.DetachedRun.Warn(ui, set)
	case r.On.SharedFS:
		ignored.InPlace.With(r.On.Name).Warn(ui, set)
	case r.Remote.SharedFS:
		ignored.SharedFS.Warn(ui, set)
	}
}

// WarnIgnoredForItems warns about the flags that have no effect on the items of a command. once means that there are none.
func (r *Request) WarnIgnoredForItems(ui *output.UI, set *pflag.FlagSet, once, fromStdin bool) {
	if !r.Remote.Detach && !r.Background {
		ignored.TaskOutput.Warn(ui, set)
	}
	if once {
		ignored.NoItems.Warn(ui, set)
		if !r.Software.IsSet() && !r.OnCopies() && !r.Resume.SkipsItems() { // -with may name the installer, or a file to send
			ignored.NoItems.Warn(ui, set, "with", "ignore")
		}
	}
	if !fromStdin && r.Items.Rows == "" {
		ignored.NoLines.Warn(ui, set)
	}
	r.warnFilesTakenAsFlags(ui)
}

// warnFilesTakenAsFlags warns if the shell may have expanded a glob to a file such as -q, which would silently be left out.
func (r *Request) warnFilesTakenAsFlags(ui *output.UI) {
	dash := max(slices.Index(ui.Args, "--"), 0)
	for _, arg := range ui.Args[:dash] {
		if len(arg) < 2 || arg[0] != '-' || isMissing(arg) {
			continue
		}
		if arg != r.Output.Dir && !slices.Contains(r.Args, "./"+arg) {
			ui.Warnf("%s counts as a flag, although a file has that name\nto include the file, quote the glob", phrase.Escape(arg))
		}
	}
}
