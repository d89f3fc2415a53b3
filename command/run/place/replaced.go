package place

import (
	"os"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// noClobber matches a command with {out} and a flag that protects an existing target.
var noClobber = lazy.Regexp(`(--(no-clobber|backup|ignore-existing|update=none|(keep|skip)-old-files)\b|` +
	`\b(cp|mv)( +-\S+)* +-[a-zA-Z]*[nbi])[^;&|\n]*\{out`)

var (
	// makesDir matches the creation of a directory, which writes no result.
	makesDir = lazy.Regexp(`(-d \S+[ \]]*\|\| *)?\bmkdir\b[^;&|\n]*`)
	// outTest matches a test of a file, up to its {out}.
	outTest = lazy.Regexp(`(?:\[|\btest) (?:[^;\n]*? )??(?:-(?:[defhLrs]|[no]t) +["']?\{out|["']?\{out\S* +-[no]t )`)
)

// testsOutFirst reports whether a command tests {out} before any other use. A later test checks what the task has written.
func testsOutFirst(command string) bool {
	command = makesDir.ReplaceAllString(command, "")
	match := outTest.FindStringIndex(command)
	return match != nil && strings.Count(command[:match[1]], "{out") == 1
}

// protectsTargets reports whether a command means to keep existing files, which it cannot see at its {out}.
func protectsTargets(words []string) bool {
	command := strings.Join(words, " ")
	return noClobber.MatchString(command) || testsOutFirst(command)
}

// WarnAppended warns about files that >> {out} seems to extend, but replaces. It reports whether there are any.
func WarnAppended(ui *output.UI, w *workload.Work) bool {
	if w.Plan == nil || !w.Command.UsesOut() {
		return false
	}
	files := slices.DeleteFunc(w.Command.AppendedOuts(w.Plan), func(path string) bool {
		info, err := os.Stat(path)
		return err != nil || !info.Mode().IsRegular() || info.Size() == 0
	})
	if len(files) > 0 {
		ui.Warnf("{out} starts empty, so appending to it moves %s aside, such as %q\n"+
			"to extend them, append to a path without {out}; if you mean to replace them, write > first",
			phrase.Count(len(files), "existing file"), files[0])
	}
	return len(files) > 0
}
