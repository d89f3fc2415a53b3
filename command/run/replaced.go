package run

import (
	"regexp"
	"strings"

	"github.com/sheaf-run/agent/command/run/outdir"
)

// noClobber matches a command with {out} and a flag that protects an existing target.
var noClobber = regexp.MustCompile(`(--(no-clobber|backup|ignore-existing|update=none|(keep|skip)-old-files)\b|` +
	`\b(cp|mv)( +-\S+)* +-[a-zA-Z]*[nbi])[^;&|\n]*\{out`)

var (
	// makesDir matches the creation of a directory, which writes no result.
	makesDir = regexp.MustCompile(`(-d \S+[ \]]*\|\| *)?\bmkdir\b[^;&|\n]*`)
	// outTest matches a test of a file, up to its {out}.
	outTest = regexp.MustCompile(`(?:\[|\btest) (?:[^;\n]*? )??(?:-(?:[defhLrs]|[no]t) +["']?\{out|["']?\{out\S* +-[no]t )`)
)

// testsOutFirst reports whether a command tests {out} before any other use. A later test checks what the task has written.
func testsOutFirst(command string) bool {
	command = makesDir.ReplaceAllString(command, "")
	match := outTest.FindStringIndex(command)
	return match != nil && strings.Count(command[:match[1]], "{out") == 1
}

// guardReplaced keeps the files that the command means to protect, but cannot see. It returns a function that reports the files which
// any run has kept.
func (r *Runner) guardReplaced() (warn func()) {
	if r.out == nil || !r.command.UsesOut() {
		return func() {}
	}
	command := strings.Join(r.command.Typed(), " ")
	if r.out.KeepReplaced = noClobber.MatchString(command) || testsOutFirst(command); r.out.KeepReplaced {
		r.UI.Warnf("{out} is always a new path, so tests such as -e and flags such as -n and --backup do not see the files in %q\n"+
			"an existing file with other content is moved aside, with a warning; to skip finished items, use -resume", r.outputFlags.dir)
	}
	return func() {
		for _, dir := range outdir.Replaced(r.outputFlags.dir) {
			r.UI.Warnf("outputs have replaced other files of the same name, which are kept in %q\n"+
				"they may be the only copies: move them to where you want them", dir)
		}
	}
}
