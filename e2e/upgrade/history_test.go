package upgrade

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
)

// step is a line of bash and its outcome. In the line, `run FLAGS` runs the command under test, and discards its stdout.
type step struct {
	line          string
	calls, stdout string // words, separated by spaces. stdout has a line for each
}

// checkSteps runs steps with a command, in which "$@" stands for their flags. It returns their stderr.
func (p *project) checkSteps(command string, steps ...step) (stderr string) {
	p.t.Helper()
	for _, s := range steps {
		want := outcome{calls: strings.Fields(s.calls)}
		for word := range strings.FieldsSeq(s.stdout) {
			want.stdout += word + "\n"
		}
		stderr += p.check("run() { "+command+" >/dev/null; }\n"+s.line, want)
	}
	return stderr
}

// suffixScript is called with a task's name, and prints its other arguments with a suffix. Only a trace finds the file that has the suffix.
const suffixScript = `echo "$1" >>"$CONTROL/calls"
read -r suffix <"$(echo SUFFIX | tr A-Z a-z)"
if [ "$suffix" = invalid ] || [ -e "$CONTROL/fail-$1" ]; then exit 1; fi
shift
for word; do echo "$word$suffix"; done
`

// newSuffixProject creates a project with suffixScript and the items in/a and in/b.
func newSuffixProject(t *testing.T, from *release) *project {
	t.Helper()
	return newProject(t, from, map[string]string{"task": suffixScript, "suffix": "1\n", "in/a": "a\n", "in/b": "b\n"})
}

// history is a series of runs of one command, during which the version changes.
type history struct {
	name, command string
	before        []step // with the first version
	resume        step   // repeats no finished task
	changes       []step // have the same outcome with and without resume
}

const (
	resumeCommand = `agent run -resume -j 1 -env CONTROL "$@" `
	suffixTask    = ` -- 'sh task {/} $(cat {}) >{out}'`
	filesCommand  = resumeCommand + `'in/*' -o out` + suffixTask

	moveFromDirectory = resumeCommand + `'inbox/*/' -o out -- 'sh task {/} && mv {}/* {out}/'`
	moveFromRow       = resumeCommand + `-rows rows.csv -o out -- 'sh task {name} && mv {file} {out//}/{name}'`
)

var (
	firstRun = step{line: "run", calls: "a b"}
	// failedEdit makes the journal hold the earlier results, in case the edit is undone.
	failedEdit = step{line: "echo invalid >suffix; exits 3 run", calls: "a b"}
	newSuffix  = step{line: "echo 3 >suffix; run; cat out/?", calls: "a b", stdout: "a3 b3"}

	firstRows          = step{line: `printf '%s\n' name,file a,in/a b,in/b >rows.csv; run`, calls: "a b"}
	firstDirectoryMove = step{line: "mkdir inbox; mv in inbox/ada; run", calls: "ada"}
)

var histories = []history{
	{
		name: "held results, edit undone", command: filesCommand,
		before:  []step{firstRun, failedEdit, {line: "echo 1 >suffix"}},
		resume:  step{line: "run; cat out/*", stdout: "a1 b1"},
		changes: []step{{line: "rm out/b; run; cat out/*", calls: "b", stdout: "a1 b1"}, newSuffix},
	},
	{
		name: "held results, edit accepted", command: filesCommand,
		before:  []step{firstRun, failedEdit},
		resume:  step{line: "run -accept; run; cat out/*", stdout: "a1 b1"},
		changes: []step{newSuffix},
	},
	{
		name: "accepted input and output", command: filesCommand,
		before:  []step{firstRun, {line: "echo 2 >suffix; echo edited >out/a; run -accept"}},
		resume:  step{line: "run; cat out/*", stdout: "edited b1"},
		changes: []step{newSuffix},
	},
	{
		name:    "failure that wrote a file",
		command: resumeCommand + `'in/*' -- 'sh task {/} $(cat {}) >{}.out'`,
		before:  []step{{line: "touch $CONTROL/fail-b; exits 3 run", calls: "a b"}, {line: "rm $CONTROL/fail-b"}},
		resume:  step{line: "run; cat in/*.out", calls: "b", stdout: "a1 b1"}, // b.out is no item
		changes: []step{{line: "echo 2 >suffix; run; cat in/*.out", calls: "a b", stdout: "a2 b2"}},
	},
	{
		name:    "directories",
		command: resumeCommand + `'sets/*/' -o out -- 'sh task {/} $(cat {}/*) >{out}/all'`,
		before:  []step{{line: "mkdir -p sets/{a,b}; mv in/a sets/a; mv in/b sets/b; run", calls: "a b"}},
		resume:  step{line: "run -prune; cat out/*/all", stdout: "a1 b1"},
		changes: []step{
			{line: "echo c >sets/b/c; run; cat out/*/all", calls: "b", stdout: "a1 b1 c1"},
			{line: "echo 2 >suffix; run; cat out/*/all", calls: "a b", stdout: "a2 b2 c2"},
		},
	},
	{
		name:    "rows named by number",
		command: resumeCommand + `-rows rows.csv -o out -- 'sh task {name} $(cat {file}) >{out}'`,
		before:  []step{firstRows},
		resume:  step{line: "run -prune; cat out/{1,2}", stdout: "a1 b1"},
		changes: []step{
			{line: "echo x >in/b; run; cat out/{1,2}", calls: "b", stdout: "a1 x1"},
			{line: "sed -i '1a c,in/c' rows.csv; echo c >in/c; run; cat out/{1,2,3}", calls: "a b c", stdout: "c1 a1 x1"},
		},
	},
	{
		name:    "rows named by a column",
		command: resumeCommand + `-rows rows.csv -o out -- 'sh task {name} $(cat {file}) >{out//}/{name}'`,
		before:  []step{firstRows},
		resume:  step{line: "run -prune; cat out/{a,b}", stdout: "a1 b1"},
		changes: []step{
			{line: "echo x >in/b; echo c >in/c; echo c,in/c >>rows.csv; run; cat out/{a,b,c}", calls: "b c", stdout: "a1 x1 c1"},
			{line: "rm out/a; run; cat out/a", calls: "a", stdout: "a1"},
		},
	},
	{
		name:    "listings",
		command: resumeCommand + `'in/*' -o out -- 'sh task {/} $(ls $(cat {}).d) >{out}'`,
		before:  []step{{line: "mkdir {a,b}.d; touch a.d/{v,w} b.d/x; run", calls: "a b"}},
		resume:  step{line: "echo unread >a.d/v; touch b.d/.DS_Store; run; cat out/*", stdout: "v1 w1 x1"},
		changes: []step{
			{line: "touch b.d/y; run; cat out/*", calls: "b", stdout: "v1 w1 x1 y1"},
			{line: "rm a.d/v; run; cat out/*", calls: "a", stdout: "w1 x1 y1"},
		},
	},
	{
		name:    "edited items",
		command: resumeCommand + `'in/*' -- 'words=$(sh task {/} $(cat {})) && echo $words >{}'`,
		before:  []step{firstRun},
		resume:  step{line: "run; cat in/*", stdout: "a1 b1"},
		changes: []step{{line: "echo 2 >suffix; echo x >in/b; exits 3 run; cat in/*", calls: "b", stdout: "a1 x2"}},
	},
	{
		name: "moved from a directory", command: moveFromDirectory,
		before:  []step{firstDirectoryMove},
		resume:  step{line: "run; cat out/ada/*", stdout: "a b"},
		changes: []step{{line: "echo c >inbox/ada/c; run; cat out/ada/*", calls: "ada", stdout: "a b c"}},
	},
	{
		name: "moved from rows", command: moveFromRow,
		before:  []step{firstRows},
		resume:  step{line: "run; cat out/?", stdout: "a b"},
		changes: []step{{line: "echo c >in/c; echo c,in/c >>rows.csv; run; cat out/?", calls: "c", stdout: "a b c"}},
	},
}

// checkUpgrades runs histories that begin with a release and continue with this version. Only the first run after the upgrade reads
// the release's own state, so -long also tests each history with a change before that run.
func checkUpgrades(t *testing.T, histories []history, create func(*testing.T) *project) {
	for _, h := range histories {
		variants := map[string][]step{"resumed": slices.Concat([]step{h.resume}, h.changes)}
		if harness.Long {
			variants["changed"] = h.changes
		}
		for name, steps := range variants {
			t.Run(h.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				p := create(t)
				p.checkSteps(h.command, h.before...)
				p.upgrade()
				p.checkSteps(h.command, steps...)
			})
		}
	}
}

// TestHistoriesStayResumable: this version continues from what journals record since 0.5.0, and notices later changes.
func TestHistoriesStayResumable(t *testing.T) {
	eachReleaseSince(t, level.Listings, func(t *testing.T, from *release) {
		checkUpgrades(t, histories, func(t *testing.T) *project { return newSuffixProject(t, from) })
	})
}

// TestJournalsAreResumableByReleases: login nodes share homes, so versions may take turns. The last release continues from the journal of
// this version without a warning, and this version then continues from the release's.
func TestJournalsAreResumableByReleases(t *testing.T) {
	t.Parallel()
	for _, h := range histories {
		t.Run(h.name, func(t *testing.T) {
			t.Parallel()
			p := newSuffixProject(t, lastRelease)
			p.upgrade()
			p.checkSteps(h.command, h.before...)
			p.install(lastRelease.agent)
			if stderr := p.checkSteps(h.command, h.resume); strings.Contains(stderr, "warning:") {
				t.Fatalf("got stderr %q, want no warning", stderr)
			}
			p.upgrade()
			p.checkSteps(h.command, h.changes[0])
		})
	}
}
