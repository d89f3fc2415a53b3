package upgrade

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// killFunctions kill a command before or after its first system call $1 on the path $2. It must be the first: strace counts per thread.
// SIGKILL prevents the call. Any other signal lets it finish, and 34 is one for which Go has no handler, so it kills as abruptly.
const killFunctions = `inject() { exits $((128 + $1)) strace -f -b execve -qq -o /dev/null -e inject=$2:signal=$1 -P "$3" "${@:4}"; }
before() { inject 9 "$@"; }
after() { inject 34 "$@"; }
has() { test "$(cat "$1")" = "$2"; }
`

const copyJob = `job "copy" {
  input "in" { source = "in" }
  shell = "cp in/* o"
  output "o" {}
}
`

// interruption is a phase of a delivery: a call of killFunctions, and a line of bash that succeeds only in that phase.
type interruption struct{ phase, kill, proof string }

// deliveries are commands that replace the user's files. In setup, "run" stands for the command.
var deliveries = []struct {
	name, command, setup string
	interruptions        []interruption
	outputs              step     // after the command has been repeated
	userLines            []string // each must still be in some file
}{
	{
		name:    "edited outputs",
		command: `agent run -resume -j 1 'in/*' -o out -- 'cp {} {out}; cp {} {out}.2'`,
		setup:   "run; echo a2 >in/a; echo b2 >in/b; echo my-a >out/a; echo my-b >out/b",
		interruptions: []interruption{
			{"staged", "before /^rename out/a", "has out/a my-a; has $(find out/.sheaf-out-* -name a) a2"},
			{"set aside", "after /^rename out/a", "test ! -e out/a; has out/.sheaf-replaced-*/a my-a"},
			{"between renames", "before /^rename out/a.2", "has out/a a2; has out/a.2 a"},
		},
		outputs:   step{line: "cat out/*", stdout: "a2 a2 b2 b2"},
		userLines: []string{"my-a", "my-b"},
	},
	{
		name:    "only copies",
		command: `agent run -resume -j 1 'in/*' -o out -- mv {} {out}`,
		setup:   "run; echo a2 >in/a; echo b2 >in/b",
		interruptions: []interruption{
			{"staged", "before /^rename out/a", "has out/a a; has $(find out/.sheaf-out-* -name a) a2"},
			{"set aside", "after /^rename out/a", "test ! -e out/a; test ! -e in/a; has out/.sheaf-replaced-*/a a"},
			{"between renames", "before /^rename out/b", "has out/a a2; has out/b b; test ! -e in/b"},
		},
		outputs:   step{line: "ls in; cat out/*", stdout: "a2 b2"},
		userLines: []string{"a", "b"},
	},
	{
		name:    "result",
		command: "agent run copy.hcl -o out",
		setup:   "run; for f in a b c; do echo ${f}2 >in/$f; done; echo my-b >out/copy/o/b; echo my-c >out/copy/o/c",
		interruptions: []interruption{
			{"staging", "before utimensat b", "cd out/copy; has .sheaf-partial/o/b b2; test ! -e .sheaf-partial/.ready.json; has o/a a"},
			{"ready", "after /^rename .ready.json", "cd out/copy; test -e .sheaf-partial/.ready.json -a -e manifest.json"},
			{"retiring", "before /^rename b", "cd out/copy; test -e .sheaf-retiring.json -a ! -e o/a; has o/b my-b"},
			{"retiring, set aside", "after /^rename b", "cd out/copy; test -e .sheaf-retiring.json; has kept-1/o/b my-b"},
			{"installing", "after /^rename .installing.json", "cd out/copy; test -e .sheaf-partial/.installing.json; has o/c my-c"},
			{"installing, set aside", "after /^rename c", "cd out/copy; test ! -e o/c; has kept-1/o/c my-c"},
			{"between renames", "after /^rename a", "cd out/copy; test -e .sheaf-partial/.installing.json; has o/a a2"},
		},
		outputs:   step{line: "cat out/copy/o/*", stdout: "a2 b2 c2"},
		userLines: []string{"my-b", "my-c"},
	},
	{
		name:    "returned files",
		command: `agent run -on ssh:local in/ -o out -- 'sed -i s/todo/done/ {}/*; cat {}/* >{out//}/all'`,
		setup:   "run; for f in a b; do printf '%s\n' todo my-$f >in/$f; done; echo my-all >out/all",
		interruptions: []interruption{
			{"staged", "before /^rename $PWD/in/a", "grep -q todo in/a; grep -q todo in/b"},
			{"between renames", "before /^rename $PWD/in/b", "grep -q done in/a; grep -q todo in/b"},
			{"set aside", "after /^rename out/all", "test ! -e out/all; has out/.sheaf-replaced-*/all my-all"},
		},
		outputs:   step{line: "cat in/* out/all", stdout: "done my-a done my-b done my-a done my-b"},
		userLines: []string{"my-all"},
	},
	{
		name:    "via",
		command: `agent run -via local -- 'sed -i s/todo/done/ in/a in/b; ln -sf a in/c'`,
		setup:   "for f in a b; do printf '%s\n' todo my-$f >in/$f; done; echo my-c >in/c",
		interruptions: []interruption{
			{"staged", "before /^rename $PWD/in/a", "grep -q todo in/a; grep -q done in/.sheaf-part-*"},
			{"between renames", "before /^rename $PWD/in/b", "grep -q done in/a; grep -q todo in/b"},
			{"set aside", "after /^rename in/c", "test ! -e in/c; has .sheaf-replaced-removed-*/in/c my-c"},
		},
		outputs:   step{line: "cat in/a in/b; readlink in/c", stdout: "done my-a done my-b a"},
		userLines: []string{"my-c"},
	},
	{
		name:    "only copies with via",
		command: `agent run -via local -resume -j 1 'in/*' -o out -- mv {} {out}`,
		setup:   "run; echo a2 >in/a; echo b2 >in/b",
		interruptions: []interruption{
			{"staged", "before /^rename $PWD/out/a", "has out/a a; has out/.sheaf-part-* a2"},
			{"between renames", "before /^rename $PWD/out/b", "has out/a a2; has out/b b"},
		},
		outputs:   step{line: "cat out/*", stdout: "a2 b2"},
		userLines: []string{"a", "b"},
	},
}

// newDeliveryProject creates a project with copyJob and the items in/a and in/b.
func newDeliveryProject(t *testing.T, from *release) *project {
	t.Helper()
	return newProject(t, from, map[string]string{"copy.hcl": copyJob, "in/a": "a\n", "in/b": "b\n"})
}

// TestInterruptedDeliveriesFinish: this version finishes a delivery in which 0.10.0 was killed, and loses none of the user's files.
func TestInterruptedDeliveriesFinish(t *testing.T) { withRelease010(t, testInterruptedDeliveries) }

func testInterruptedDeliveries(t *testing.T, from *release) {
	for _, d := range deliveries {
		for _, i := range d.interruptions {
			t.Run(d.name+"/"+i.phase, func(t *testing.T) {
				t.Parallel()
				p := newDeliveryProject(t, from)
				p.checkSteps(d.command, step{line: d.setup})
				p.shell(killFunctions + i.kill + " " + d.command)
				harness.WaitFor(t, "the processes of the command have exited", func() bool { return !p.hasProcesses() })
				p.shell(killFunctions + i.proof)
				p.upgrade()
				p.checkSteps(d.command, step{line: "run"}, d.outputs)
				p.checkLinesExist(d.userLines...)
			})
		}
	}
}

// withRelease010 is eachRelease for 0.10.0 alone, whose system calls and directories these tests know.
func withRelease010(t *testing.T, test func(*testing.T, *release)) {
	t.Parallel()
	for _, r := range releases {
		if r.version == "0.10.0" {
			test(t, r)
		}
	}
}

// checkLinesExist checks that each line is in some file of the project, other than a staged one.
func (p *project) checkLinesExist(lines ...string) {
	p.t.Helper()
	files := p.readFiles(".")
	maps.DeleteFunc(files, func(path, _ string) bool {
		return strings.Contains(path, ".sheaf-out-") || strings.Contains(path, ".sheaf-part")
	})
	all := strings.Split(strings.Join(slices.Collect(maps.Values(files)), "\n"), "\n")
	for _, line := range lines {
		if !slices.Contains(all, line) {
			p.t.Errorf("got no file with the line %q, want one among %q", line, slices.Sorted(maps.Keys(files)))
		}
	}
}

// rescueEverywhere has Sheaf rescue a file for each of nine reasons. Each contains $V and the name of its reason.
const rescueEverywhere = `mkdir $V $V/album $V/items
for v in $V-replaced $V; do echo $v >scan; agent run scan -o out -- mv {} {out}; done
copy() { agent run -resume -portable -prune "$V/items/*" -o out -- cp {} {out}; }
echo >$V/items/$V.1; echo $V-pruned >$V/items/$V.2; copy
rm -r ~/state; for f in $V/items/* out/$V.?; do cp $f ~/copy; mv ~/copy $f; done # as in a copy of the project
echo $V-edited >out/$V.1; echo $V >$V/items/$V.1; mv $V/items/$V.2 out; copy
echo $V-kept >cut; exits 3 agent run cut -o out -- 'cat {} >{out}; : >{}; false'
for f in originals later; do echo $V-$f >$V/album/$f; agent run -resume $V/album/ -- 'sed -i s/^/x/ {}/*'; done
agent run in/a -o out -- "echo $V-above >{out//}/../$V.log; echo mine >$V.log"
agent run copy.hcl -o out; echo $V-result >out/copy/o/a; echo $V >in/a; agent run copy.hcl -o out
echo $V-removed >$V/link; agent run -via local -- ln -sf ../in/b $V/link
echo $V-conflicts >host; export HERE=$PWD; exits 1 agent run -via local -env HERE -- 'cp host both; echo mine >>$HERE/both'
rm host
`

// rescueDirs has the globs of the directories of 0.10.0, and the line that rescueEverywhere leaves in each.
var rescueDirs = []struct {
	glob, line             string
	isSkipped, hasReminder bool
}{
	{glob: "out/.sheaf-replaced-[0-9]*", line: "$V-replaced", isSkipped: true, hasReminder: true},
	{glob: "out/.sheaf-replaced-edited-*", line: "$V-edited", isSkipped: true},
	{glob: ".sheaf-replaced-pruned-*", line: "$V-pruned", isSkipped: true},
	{glob: "out/.sheaf-kept-*", line: "$V-kept", isSkipped: true, hasReminder: true},
	{glob: ".sheaf-replaced-originals-*", line: "x$V-originals", isSkipped: true},
	{glob: ".sheaf-replaced-removed-*", line: "$V-removed", isSkipped: true},
	{glob: ".sheaf-conflicts", line: "$V-conflicts"},
	{glob: "out/.sheaf-above-*", line: "$V-above", hasReminder: true},
	{glob: "out/copy/kept-1", line: "$V-result"},
}

// TestRescuedFilesStay: this version leaves the directories in which 0.10.0 has rescued files as they are. It takes no items from those
// that 0.10.0 skipped, and reminds of those with only copies.
func TestRescuedFilesStay(t *testing.T) { withRelease010(t, testRescuedFiles) }

func testRescuedFiles(t *testing.T, from *release) {
	p := newDeliveryProject(t, from)
	p.shell("V=old; " + rescueEverywhere)
	var dirs []string
	for _, d := range rescueDirs {
		r := p.run(fmt.Sprintf("V=old; test -d %s; grep -rqx %s %[1]s; echo %[1]s", d.glob, d.line))
		dirs = append(dirs, strings.TrimSpace(r.Stdout))
	}
	describe := "find " + strings.Join(dirs, " ") + ` -printf '%p %M\n' -type f -exec cksum {} + | sort`
	before := p.run(describe).Stdout

	p.upgrade()
	p.shell("V=new; " + rescueEverywhere)
	stderr := p.run("agent run in/b -o out -- cp {} {out}").Stderr
	globbed, listed := p.run("agent run '**' -- echo {}").Stdout, p.run("find . -type f | agent run -- echo {}").Stdout
	if !strings.Contains(globbed, "out/b\n") || !strings.Contains(listed, "out/b\n") {
		t.Errorf("got items %q and %q, want out/b among both", globbed, listed)
	}
	for i, d := range rescueDirs {
		p.checkLinesExist(strings.ReplaceAll(d.line, "$V", "new"))
		if d.isSkipped && strings.Contains(globbed+listed, dirs[i]) {
			t.Errorf("got items %q and %q, want none in %s", globbed, listed, dirs[i])
		}
		if d.hasReminder && !strings.Contains(stderr, dirs[i]) {
			t.Errorf("got stderr %q, want a reminder of %s", stderr, dirs[i])
		}
	}
	if after := p.run(describe).Stdout; after != before {
		t.Errorf("got these rescued files:\n%s\nwant:\n%s", after, before)
	}
}
