package run

import (
	"regexp"
	"strings"

	"github.com/sheaf-run/agent/command/run/outdir"
)

// noClobber matches a command with {out} and a flag that protects an existing target.
var noClobber = regexp.MustCompile(`(--(no-clobber|backup|ignore-existing|update=none|(keep|skip)-old-files)\b|` +
	`\b(cp|mv)( +-\S+)* +-[a-zA-Z]*[nbi])[^;&|\n]*\{out`)

// guardReplaced keeps the files that the command means to protect, but cannot see. It returns a function that warns about the replaced
// files that any run has kept.
func (r *Runner) guardReplaced() (warn func()) {
	if r.out == nil || !r.command.UsesOut() {
		return func() {}
	}
	if r.out.KeepReplaced = noClobber.MatchString(strings.Join(r.command.Typed(), " ")); r.out.KeepReplaced {
		r.UI.Warnf("{out} is always a new path, so flags such as -n and --backup do not see the files in %q\n"+
			"an existing file with other content is moved aside, with a warning", r.outputFlags.dir)
	}
	return func() {
		for _, dir := range outdir.Replaced(r.outputFlags.dir) {
			r.UI.Warnf("outputs have replaced other files of the same name, which are kept in %q\n"+
				"they may be the only copies: move them to where you want them", dir)
		}
	}
}
