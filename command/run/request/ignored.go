package request

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/output"
)

// WarnIgnoredOnTarget warns about the flags that have no effect on the target.
func (r *Request) WarnIgnoredOnTarget(ui *output.UI, c *cobra.Command) {
	switch {
	case r.On.Local:
		ui.WarnIgnored(c, "without -on: tasks run in your directory", "project", "shared-fs")
	case r.Remote.Detach:
		ui.WarnIgnored(c, "with -detach", "project", "unordered", "tag", "with", "ignore")
	case r.On.SharedFS:
		ui.WarnIgnored(c, "with -on "+r.On.Name+": tasks run in your directory", "project")
	case r.Remote.SharedFS:
		ui.WarnIgnored(c, "with -shared-fs", "project")
	}
}

// WarnIgnoredForItems warns about the flags that have no effect on the items of a command. once means that there are none.
func (r *Request) WarnIgnoredForItems(ui *output.UI, c *cobra.Command, once, fromStdin bool) {
	if !r.Remote.Detach && !r.Background {
		ui.WarnIgnored(c, "with `agent run`, which prints the output of its tasks", "json", "t")
	}
	if once {
		ui.WarnIgnored(c, "without items: the command runs once", "j", "tolerate", "stop-after", "unordered", "tag")
		if !r.Software.IsSet() && !r.OnCopies() { // -with may name the installer, or a file to send
			ui.WarnIgnored(c, "without items: the command runs once", "with", "ignore")
		}
	}
	if !fromStdin && r.Items.Rows == "" {
		ui.WarnIgnored(c, "unless the items come from stdin or -rows", "0")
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
			ui.Warnf("%s counts as a flag, although a file has that name\nto include the file, quote the glob", output.Escape(arg))
		}
	}
}
