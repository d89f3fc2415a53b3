package upgrade

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
)

// doneKind is a command with three tasks, for one form of the lines of -done.
type doneKind struct {
	name       string
	files      map[string]string
	args       string   // the items and the command
	tasks      []string // their names, and that of a fourth
	add        string   // a line of bash that adds the items of the fourth task
	secondItem string   // a part of the name of an item of the second task
	hasTable   bool     // the command writes out/results.csv
}

var doneKinds = []doneKind{
	{
		name: "files", files: threeFiles, args: `'in/*.txt' -- ./task {}`,
		tasks: []string{"a", "b", "c", "d"}, add: `echo d >in/4.txt`, secondItem: "in/2.txt",
	},
	{
		name: "quoted names", files: map[string]string{"in/1\n\t\"\xff": "a\n", "in/2.txt ": "b\n", `in/3\é`: "c\n"},
		args:  `'in/*' -- ./task {}`,
		tasks: []string{"a", "b", "c", "d"}, add: `echo d >in/4.txt`, secondItem: "in/2.txt",
	},
	{
		name: "lines", files: map[string]string{"lines": "\"a\"\nb=1\nh://c//d\n"}, args: `-- ./task {} <lines`,
		tasks: []string{`"a"`, "b=1", "h://c//d", "d"}, add: `echo d >>lines`, secondItem: "b=1",
	},
	{
		name: "batches", files: threePairs, args: `'in/*.txt' -n 2 -- ./task {}`,
		tasks: []string{"aA", "bB", "cC", "dD"}, add: `echo d >in/4_1.txt; echo D >in/4_2.txt`, secondItem: "in/2_1.txt",
	},
	{
		name: "groups", files: threePairs, args: `'in/*.txt' -group-by '([0-9])_' -- ./task {}`,
		tasks: []string{"aA", "bB", "cC", "dD"}, add: `echo d >in/4_1.txt; echo D >in/4_2.txt`, secondItem: "in/2_1.txt",
	},
	{
		name: "rows", files: map[string]string{"rows.csv": "word,note\na,\nb,x=y\nc,\"x\ty\"\n"},
		args:  `-rows rows.csv -o out -- ./task {word}`,
		tasks: []string{"a", "b", "c", "d"}, add: `echo d,z >>rows.csv`, secondItem: "word=b", hasTable: true,
	},
	{
		name: "rows with a key", files: map[string]string{"rows.csv": "id,word\n1,a\n2,b\n3,c\n"},
		args:  `-rows rows.csv -done-by id -- ./task {word}`,
		tasks: []string{"a", "b", "c", "d"}, add: `sed -i s/a/x/ rows.csv; echo 4,d >>rows.csv`, secondItem: "id=2",
	},
	{
		name: "sweep", files: map[string]string{"words": "a,b,c"}, args: `-sweep word=$(cat words) -sweep n=1 -o out -- ./task {word} {n}`,
		tasks: []string{"a1", "b1", "c1", "d1"}, add: `printf ,d >>words`, secondItem: "word=b", hasTable: true,
	},
	{
		name: "files with a sweep", files: threeFiles, args: `'in/*.txt' -sweep n=1 -o out -- ./task {} {n}`,
		tasks: []string{"a1", "b1", "c1", "d1"}, add: `echo d >in/4.txt`, secondItem: "in/2.txt", hasTable: true,
	},
}

// doneScenarios each run the command with the release, and then complete it with this version.
var doneScenarios = map[string]func(*doneTest){
	"finished": func(d *doneTest) {
		d.checkRun(d.tasks[:3])
		d.upgrade()
		d.checkRun(nil)
	},
	"failed": func(d *doneTest) {
		d.checkFailure(d.line+" >/dev/null", d.tasks[1], outcome{calls: d.tasks[:3], code: exitTasksFailed})
		d.upgrade()
		d.checkRun(d.tasks[1:2])
	},
	"stopped": func(d *doneTest) {
		d.interruptSecondTask(syscall.SIGTERM)
		d.upgrade()
		d.checkRun(d.tasks[1:3])
	},
	// Only the release's lock has the item that may have taken effect, and the first row of the table.
	"killed": func(d *doneTest) {
		d.interruptSecondTask(syscall.SIGKILL)
		d.upgrade()
		stderr := d.checkRun(d.tasks[1:3])
		if _, warning, _ := strings.Cut(stderr, "warning:"); !strings.Contains(warning, d.secondItem) {
			d.t.Errorf("got stderr %q, want a warning that names %s", stderr, d.secondItem)
		}
	},
}

// TestDoneListsStayValid: this version reads the whole list that a release has written for -done, however its run has ended, and repeats
// no finished item. Lists are committed and copied, so the last release also reads the lines of this version.
func TestDoneListsStayValid(t *testing.T) {
	eachReleaseSince(t, level.Chains, func(t *testing.T, from *release) {
		for _, kind := range doneKinds {
			for name, scenario := range doneScenarios {
				t.Run(kind.name+"/"+name, func(t *testing.T) {
					t.Parallel()
					d := newDoneTest(t, from, kind)
					scenario(d)
					d.shell(d.add)
					d.checkRun(d.tasks[3:])
					d.checkTable()
					if from == lastRelease {
						d.install(from.agent)
						d.checkRun(nil)
					}
				})
			}
		}
	})
}

// doneTest is a project with one command, whose list is list.done.
type doneTest struct {
	*project
	doneKind
	line string
}

func newDoneTest(t *testing.T, from *release, kind doneKind) *doneTest {
	t.Helper()
	files := map[string]string{"task": taskScript}
	maps.Copy(files, kind.files)
	d := &doneTest{newProject(t, from, files), kind, "agent run -done list.done -j 1 -env CONTROL " + kind.args}
	d.shell("chmod +x task")
	return d
}

func (d *doneTest) readList() string {
	content, _ := os.ReadFile(filepath.Join(d.dir, "list.done")) // the first success creates it
	return string(content)
}

// checkRun runs the command. Only these tasks may run, the list must keep its lines, and no lock may remain.
func (d *doneTest) checkRun(calls []string) (stderr string) {
	d.t.Helper()
	before := d.readList()
	stderr = d.check(d.line+" >/dev/null; find . -name '.sheaf-lock-*'", outcome{calls: calls})
	if after := d.readList(); !strings.HasPrefix(after, before) || (after == before) != (len(calls) == 0) {
		d.t.Fatalf("got the list %q, want %q and the items of the tasks %q", after, before, calls)
	}
	return stderr
}

// interruptSecondTask sends a signal to the command once it has listed the first task, while the second hangs.
func (d *doneTest) interruptSecondTask(signal os.Signal) {
	d.t.Helper()
	d.interruptDuring(d.line, d.tasks[1], signal, func(string) bool { return strings.HasSuffix(d.readList(), "\n") })
	d.checkCalls(d.tasks[:2])
}

// checkTable checks that the table has one row for each task, whichever version has run it.
func (d *doneTest) checkTable() {
	d.t.Helper()
	if !d.hasTable {
		return
	}
	table := harness.ReadFile(d.t, d.dir, "out/results.csv")
	isMissing := func(task string) bool { return !strings.Contains(table, fmt.Sprintf(",succeeded,0,v1 %s\n", task)) }
	if slices.ContainsFunc(d.tasks, isMissing) || strings.Count(table, "\n") != 1+len(d.tasks) {
		d.t.Fatalf("got results.csv %q, want one success for each of %q", table, d.tasks)
	}
}
