package upgrade

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
	"github.com/sheaf-run/agent/internal/level"
)

const (
	viaCommand = `agent run -via h1 -j 1 -env CONTROL "$@" 'in/*' -o out`
	// viaAnyCommand runs a line of bash in the mirror, and saves its stdout in ~/stdout.
	viaAnyCommand = `{ agent run -via h1 -- "$@" >~/stdout; }`
)

// mirrorScenarios each begin with the release. Those of detached runs omit -resume, so that a second run would repeat the tasks.
var mirrorScenarios = map[string]func(*mirrorTest){
	"finished": func(m *mirrorTest) {
		const command = viaCommand + " -resume" + suffixTask
		m.checkSteps(command, firstRun)
		m.upgrade()
		m.checkSteps(command,
			step{line: "run; cat out/*", stdout: "a1 b1"},
			step{line: "rm in/a; echo xy >in/b; run -prune; cat out/*", calls: "b", stdout: "xy1"})
	},
	// Without the release's manifest, the edit would be a conflict, and the deleted and the removed file would each be copied again.
	"edited, deleted and removed files": func(m *mirrorTest) {
		m.checkSteps(viaAnyCommand, step{line: "run 'mv in/a in/moved'; ls in", stdout: "a b moved"})
		m.upgrade()
		m.checkSteps(viaAnyCommand,
			step{line: "rm in/b; echo edited >suffix; run 'ls in; cat suffix'; cat ~/stdout", stdout: "moved edited"},
			step{line: "ls in", stdout: "a moved"},
			step{line: "echo new >in/a; run 'cat in/a'; cat ~/stdout", stdout: "new"})
	},
	"detached and ended": func(m *mirrorTest) {
		const command = viaCommand + ` -- 'sh task {/} $(cat {}) >{out} && rm {}'`
		m.shell("set -- -detach; " + command)
		m.waitHostIdle()
		m.checkCalls([]string{"a", "b"})
		m.upgrade()
		m.checkSteps(command,
			step{line: "test ! -e out/b; run; cat in/* out/*", stdout: "a b a1 b1"},
			step{line: "echo xy >in/b; run; cat out/*", calls: "b", stdout: "a1 xy1"}) // in/a stays removed on the host
	},
	"detached and running": func(m *mirrorTest) {
		const command = viaCommand + ` -- 'sh task {/} $(cat {}) >{out}; until [ {/} = a -o -e $CONTROL/go ]; do sleep 0.02; done'`
		m.shell("set -- -detach; " + command)
		m.upgrade()
		// The second task ends only after this version has fetched the output of the first.
		const attach = `agent job attach -via h1 . & while [ ! -e out/a ] && kill -0 $!; do sleep 0.02; done; touch $CONTROL/go; wait $!`
		m.checkSteps(command,
			step{line: attach + "; cat out/*", calls: "a b", stdout: "a1 b1"},
			step{line: "echo xy >in/b; run -resume; cat out/*", calls: "b", stdout: "a1 xy1"})
	},
}

// TestMirrorsStayResumable: with -via, this version continues in the mirror of a release, and collects the runs that the release has
// left there. The scenarios use one host in turn, because each version first copies its agent there.
func TestMirrorsStayResumable(t *testing.T) {
	eachReleaseSince(t, level.Listings, func(t *testing.T, from *release) {
		public := *from // the user cannot read root's cache
		public.agent = filepath.Join(harness.TempDir(t), "agent")
		harness.Command{Binary: "install"}.MustRun(t, from.agent, public.agent)
		network, err := sshtest.Start(t.Context(), harness.TempDir(t), []string{""}, public.agent, harness.Binary)
		if err != nil {
			t.Fatal(err)
		}
		defer network.Stop()
		for name, scenario := range mirrorScenarios {
			t.Run(name, func(t *testing.T) { scenario(newMirrorTest(t, &public, network)) })
		}
	})
}

// mirrorTest is a project on the user's machine of a network. The host sees $CONTROL too.
type mirrorTest struct{ *project }

func newMirrorTest(t *testing.T, from *release, network *sshtest.Network) *mirrorTest {
	t.Helper()
	p := newSuffixProject(t, from)
	p.shell(fmt.Sprintf("cp %q ~/bin; chown -hR %d . ~", filepath.Join(network.Bin, "ssh"), sshtest.User))
	p.network = network
	return &mirrorTest{p}
}

// waitHostIdle waits until the detached run and its supervisor have exited.
func (m *mirrorTest) waitHostIdle() {
	m.t.Helper()
	harness.WaitFor(m.t, "the user's processes have exited", func() bool { return len(m.network.Processes()) == 0 })
}
