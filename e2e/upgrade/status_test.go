package upgrade

import (
	"maps"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
)

// TestStatusFilesStayReadable: this version lists and stops a run that a release has detached, and then resumes it.
func TestStatusFilesStayReadable(t *testing.T) {
	const command = resumeCommand + `'in/*.txt' -- sh task {}`
	files := map[string]string{"task": taskScript}
	maps.Copy(files, threeFiles)
	eachReleaseSince(t, level.Samples, func(t *testing.T, from *release) {
		p := newProject(t, from, files)
		p.shell(`touch $CONTROL/hang-b; set -- -detach; ` + command + ` >~/id`)
		p.shell(`until agent job logs . >~/log; grep -q 'v1 a' ~/log && grep -qx b $CONTROL/calls; do sleep 0.05; done`)
		p.upgrade()
		p.check(`agent job list >~/list; grep -cf ~/id ~/list; agent job stop . >/dev/null; agent job logs .`,
			outcome{calls: []string{"a", "b"}, stdout: "1\nv1 a\n"})
		p.check(`rm $CONTROL/hang-b; `+command, outcome{calls: []string{"b", "c"}, stdout: "v1 a\nv1 b\nv1 c\n"})
	})
}
