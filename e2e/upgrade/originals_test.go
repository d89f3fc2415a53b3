package upgrade

import (
	"testing"

	"github.com/sheaf-run/agent/internal/level"
)

// TestPruneKeepsMovedOriginals: -prune deleted the only copies of files that tasks had moved to {out}, from a directory item or from a
// path in a row. The records of 0.5.0 do not mark such outputs. The second -prune reads those records as this version has rewritten them.
func TestPruneKeepsMovedOriginals(t *testing.T) {
	eachReleaseSince(t, level.Listings, func(t *testing.T, from *release) {
		t.Run("directory", func(t *testing.T) {
			p := newSuffixProject(t, from)
			p.checkSteps(moveFromDirectory, firstDirectoryMove)
			p.upgrade()
			p.checkSteps(moveFromDirectory,
				step{line: "echo c >inbox/ada/c; run -prune; cat out/ada/*", calls: "ada", stdout: "a b c"},
				step{line: "run -prune; cat out/ada/*", stdout: "a b c"})
		})
		t.Run("row", func(t *testing.T) {
			p := newSuffixProject(t, from)
			p.checkSteps(moveFromRow, firstRows)
			p.upgrade()
			p.shell(`echo c >in/c; printf '%s\n' name,file c,in/c >rows.csv`)
			p.checkSteps(moveFromRow,
				step{line: "run -prune; cat out/?", calls: "c", stdout: "a b c"},
				step{line: "run -prune; cat out/?", stdout: "a b c"})
		})
	})
}

// TestTouchedEditsAreSaved: a task edited its item again, with no copy, after only the item's time had changed. Neither 0.5.0 nor 0.6.0
// has noted the content of an edit as this version does. The other releases need -redo for a repeat.
func TestTouchedEditsAreSaved(t *testing.T) {
	const command = resumeCommand + `'in/*' -- 'echo {/} >>$CONTROL/calls; sed -i s/^/x/ {}'`
	eachReleaseSince(t, level.Listings, func(t *testing.T, from *release) {
		p := newProject(t, from, map[string]string{"in/a": "a\n", "in/b": "b\n"})
		p.checkSteps(command, step{line: "run", calls: "a b"})
		p.upgrade()
		p.checkSteps(command,
			step{line: "touch in/a; run -redo in/a; cat in/* .sheaf-kept-files/*/in/a", calls: "a", stdout: "xxa xb xa"},
			step{line: "touch in/b; run -redo in/b; cat in/* .sheaf-kept-files/*/in/b", calls: "b", stdout: "xxa xxb xb"})
	})
}
