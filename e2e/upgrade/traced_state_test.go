package upgrade

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
)

// tracedCommand has a file of each role and each size, named and computed. The capitals hide names from the search of the command.
const tracedCommand = `agent run -resume -env CONTROL -j 1 'in/*' -with with -- 'echo {/} >>$CONTROL/calls; head -qc1 medium large listed/*
	eval "$(echo "HEAD -QC1 CONF MEDIUM2 LARGE2; TEST -E PROBED; LS DIR; ECHO >>LOG; ECHO >TMP; RM TMP; ECHO >LAST" | tr A-Z a-z)"
	cp {} {/}.out' >/dev/null`

const tracedFiles = `mkdir in listed with dir dir/.ruff_cache; mkfifo dir/pipe; touch in/a in/b; echo 1 >conf
	truncate -s 2M medium medium2 probed listed/x with/x; truncate -s 17M large large2 with/y`

// TestTracesStayValid: each stamp of a release is compared by the method that has made it.
func TestTracesStayValid(t *testing.T) {
	both := outcome{calls: []string{"a", "b"}}
	eachReleaseSince(t, level.Traces, func(t *testing.T, from *release) {
		harmless := "touch medium medium2 conf; echo >log; echo >last; echo >tmp"
		if from.level == level.Traces { // later releases compare a probed file of this size by its time
			harmless += "; touch probed"
		}
		for edit, want := range map[string]outcome{
			harmless:             {},
			"echo 2 >conf":       both,
			"printf x 1<>probed": both,
			"printf x 1<>large2": both,
			"printf x 1<>with/y": both,
			"touch dir/new":      both,
			"rm a.out":           {calls: []string{"a"}},
		} {
			t.Run(edit, func(t *testing.T) {
				t.Parallel()
				p := newProject(t, from, map[string]string{"README": ""})
				p.shell(tracedFiles)
				p.check(tracedCommand, both)
				p.upgrade()
				p.shell(edit)
				p.check(tracedCommand, want)
				p.shell("ln with/y link")
				p.check(strings.Replace(tracedCommand, "-resume", "-resume -accept", 1), outcome{})
				p.check(tracedCommand, outcome{})
			})
		}
	})
}

// TestEarlierCommandGetsTraces: the command line of the last release resumes exactly on a cluster of this version.
func TestEarlierCommandGetsTraces(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, TLS: true, ACL: true,
		ClientSettings: `drivers = ["exec"]`})
	p := newProject(t, lastRelease, map[string]string{"in/a": "", "conf": "1"})
	line := `agent run -resume -on cluster -shared-fs -env CONTROL 'in/*' -- 'echo {/} >>$CONTROL/calls; cat co$(echo nf) | tee copy'`
	for _, assignment := range c.UserEnv() {
		line = "export " + assignment + "; " + line
	}
	p.check(line, outcome{calls: []string{"a"}, stdout: "1"})
	p.check(line, outcome{stdout: "1"})
	p.shell("printf 2 >conf")
	p.check(line, outcome{calls: []string{"a"}, stdout: "2"})
}
