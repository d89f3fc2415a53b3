package upgrade

import (
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
)

// TestRecordsStayResumable: a copy of a project, with none of the local state, continues from the record that -portable has written.
// Colleagues have different versions, so the last release also continues from the record of this one.
func TestRecordsStayResumable(t *testing.T) {
	const command = resumeCommand + `-portable 'in/*' -o out` + suffixTask
	eachReleaseSince(t, level.Hidden, func(t *testing.T, from *release) {
		orders := map[string][2]string{"upgrade": {from.agent, harness.Binary}}
		if from == lastRelease {
			orders["downgrade"] = [2]string{harness.Binary, from.agent}
		}
		for name, versions := range orders {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				first, second := newSuffixProject(t, from), newProject(t, from, map[string]string{"task": ""})
				first.install(versions[0])
				second.install(versions[1])
				first.checkSteps(command, firstRun)
				second.shell("cp -r " + first.dir + "/. .")
				second.control, second.seenCalls = first.control, first.seenCalls // the record has the variable
				second.checkSteps(command,
					step{line: "run; cat out/*", stdout: "a1 b1"},
					step{line: "echo x >in/b; run; cat out/*", calls: "b", stdout: "a1 x1"},
					step{line: "echo 3 >suffix; run; cat out/*", calls: "a b", stdout: "a3 x3"})
			})
		}
	})
}
