package pipelines

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

// linkModel predicts the tasks of largeStages. Its files are named after their tasks.
type linkModel struct {
	isLinked map[string]bool // the file in o is the stored one
	isHeld   map[string]bool // the stored file has a link elsewhere
}

// TestHistoriesOfLinkedOutputs: after any use of -o, it equals a run from nothing, no edit is lost, and only the predicted tasks have run.
func TestHistoriesOfLinkedOutputs(t *testing.T) {
	t.Parallel()
	paths := map[string]string{"one-x": "one/a/x", "one-y": "one/a/y", "two-x": "two/b/x", "two-y": "two/b/y"}
	tasks := slices.Sorted(maps.Keys(paths))
	harness.EachUser(t, func(t *testing.T, user harness.User) {
		stream := map[bool]uint64{true: 1}[user.IsRoot]
		random, p := seeded.Rand(1, stream), newProject(t)
		p.user = user
		p.write("j.hcl", largeStages)
		m := linkModel{map[string]bool{}, map[string]bool{}}
		// The script is one, so that a failure shows all of its history.
		script, want := largeScript+"mkdir away; r\n", firstRun
		for _, task := range tasks {
			m.isLinked[task] = true
		}
		for step := range 14 {
			task := tasks[random.IntN(len(tasks))]
			file, repeats := "o/"+paths[task], ""
			edit := func(command string) string {
				if m.isLinked[task] {
					repeats = task
				}
				m.isLinked[task] = m.isLinked[task] || !m.isHeld[task]
				return fmt.Sprintf("%s; md5sum <%s >>edits", command, file)
			}
			changes := []func() string{
				func() string { return edit(fmt.Sprintf("patch %s %02d", file, step)) },
				func() string { return edit(fmt.Sprintf("echo %d >>%s", step, file)) },
				func() string { return edit(fmt.Sprintf("truncate -s %d %s", 1000+step, file)) },
				func() string { return "touch " + file },
				func() string { return fmt.Sprintf("chmod 600 %s; chmod 644 %[1]s", file) },
				func() string { m.isLinked[task] = !m.isHeld[task]; return "rm " + file },
				func() string {
					m.isHeld[task], m.isLinked[task] = m.isHeld[task] || m.isLinked[task], false
					return fmt.Sprintf("mv %s away/%d", file, step)
				},
				func() string {
					for _, task := range tasks {
						m.isLinked[task] = !m.isHeld[task]
					}
					return "kept; rm -r o"
				},
				func() string { // damage in the state
					repeats = task
					return fmt.Sprintf(`patch "$(stored %s)" D`, paths[task][len("one/"):])
				},
			}
			script += changes[random.IntN(len(changes))]() + "; r; right\n"
			if want += "(" + repeats + ") "; repeats != "" {
				m.isLinked[task], m.isHeld[task] = true, false
			}
		}
		const kept = `: >edits; kept() { for f in $(find o -path '*/.sheaf-kept-files/*' -type f); do md5sum <$f; done | sort >kept
			sort -u edits | comm -23 - kept; : >edits; }
			`
		if got := strings.Join(strings.Fields(p.script(kept+script+"kept")), " "); got != strings.TrimSpace(want) {
			t.Errorf("got %q, want %q\n%s", got, want, strings.TrimPrefix(script, largeScript))
		}
	})
}
