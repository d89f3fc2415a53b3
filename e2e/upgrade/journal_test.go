package upgrade

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
)

// taskScript prints its version and its name. The name consists of its arguments, where a file stands for its first word, or else it
// is the first word of stdin.
const taskScript = `#!/bin/sh
name=
for word; do
  if [ -f "$word" ]; then read -r word rest <"$word"; fi
  name=$name$word
done
if [ $# = 0 ]; then read -r name rest; fi
echo "$name" >>"$CONTROL/calls"
if [ -e "$CONTROL/fail-$name" ]; then exit 1; fi
if [ -e "$CONTROL/hang-$name" ]; then echo "$name hangs" >&2; exec sleep 600; fi
echo "v1 $name"
`

// itemKind is a command with three tasks.
type itemKind struct {
	name           string
	files          map[string]string
	items, command string   // what stands before and after "--"
	tasks          []string // their names
	outputs        []string // the file that each task writes its stdout to, if any
	editsItems     bool     // each task appends " edited" to the line in its item
	change         string   // a line of bash that replaces "b" with "x" in the second task's item
	changesAll     bool     // the change affects all tasks
	isIndirect     bool     // only a trace shows that a task has consumed no file
}

var (
	threeFiles = map[string]string{"in/1.txt": "a\n", "in/2.txt": "b\n", "in/3.txt": "c\n"}
	threePairs = map[string]string{
		"in/1_1.txt": "a\n", "in/1_2.txt": "A\n",
		"in/2_1.txt": "b\n", "in/2_2.txt": "B\n",
		"in/3_1.txt": "c\n", "in/3_2.txt": "C\n",
	}
	// threePieces has lines of 4 KiB.
	threePieces = map[string]string{"big.txt": fmt.Sprintf("%-4095s\n%-4095s\n%-4095s\n", "a", "b", "c")}
)

var itemKinds = []itemKind{
	{
		name: "files", files: threeFiles,
		items: `'in/*.txt' -o out`, command: `'./task {} | tee {out}'`,
		tasks: []string{"a", "b", "c"}, outputs: []string{"out/1.txt", "out/2.txt", "out/3.txt"},
		change: `echo x >in/2.txt`,
	},
	{
		name: "edited files", files: threeFiles,
		items: `'in/*.txt'`, command: `'./task {} && sed -i "s/$/ edited/" {}'`,
		tasks: []string{"a", "b", "c"}, editsItems: true,
		change: `echo x >in/2.txt`,
	},
	{
		name: "groups", files: threePairs,
		items: `'in/*.txt' -group-by '([0-9])_' -o out`, command: `'./task {} | tee {out}.txt'`,
		tasks: []string{"aA", "bB", "cC"}, outputs: []string{"out/1.txt", "out/2.txt", "out/3.txt"},
		change: `echo x >in/2_1.txt`,
	},
	{
		name: "batches", files: threePairs,
		items: `'in/*.txt' -n 2`, command: `./task {}`,
		tasks:  []string{"aA", "bB", "cC"},
		change: `echo x >in/2_1.txt`,
	},
	{
		name: "numbered batches", files: threePairs,
		items: `'in/*.txt' -n 2 -o out`, command: `'./task {} | tee {out}.txt'`,
		tasks: []string{"aA", "bB", "cC"}, outputs: []string{"out/1.txt", "out/2.txt", "out/3.txt"},
		change: `echo x >in/2_1.txt`,
	},
	{
		name: "rows", files: map[string]string{"rows.csv": "word,n\na,1\nb,2\nc,3\n"},
		items: `-rows rows.csv -o out`, command: `'./task {word} {n} | tee {out}'`,
		tasks: []string{"a1", "b2", "c3"}, outputs: []string{"out/1", "out/2", "out/3"},
		change: `sed -i s/^b/x/ rows.csv`, isIndirect: true,
	},
	{
		name:  "sweep", // the words are in no file of the project, whose change would count for results without a trace
		items: `-sweep word=a,$(if [ -e $CONTROL/x ]; then echo x; else echo b; fi),c -o out`, command: `'./task {word} | tee {out}'`,
		tasks: []string{"a", "b", "c"}, outputs: []string{"out/word=a", "out/word=b", "out/word=c"},
		change: `touch $CONTROL/x; rm out/word=b`,
	},
	{
		name: "pieces", files: threePieces,
		items: `big.txt -records lines -max-bytes 4K -o out`, command: `'./task {} | tee {out}'`,
		tasks: []string{"a", "b", "c"}, outputs: []string{"out/big.000000.txt", "out/big.000001.txt", "out/big.000002.txt"},
		change: `sed -i s/^b/x/ big.txt`, changesAll: true,
	},
	{
		name: "piped pieces", files: threePieces,
		items: `big.txt -pipe -max-bytes 4K`, command: `./task`,
		tasks:  []string{"a", "b", "c"},
		change: `sed -i s/^b/x/ big.txt`, changesAll: true,
	},
}

// targets are the two ways in which tasks get the user's files.
var targets = []struct{ name, on string }{
	{"in place", "local"},
	{"on copies", "ssh:local"},
}

// journalScenarios each begin with the release. A run rewrites the journal, so only the first command after the upgrade reads the
// release's own: each kind of change needs a scenario.
var journalScenarios = []struct {
	name string
	run  func(*journalTest)
}{
	{"finished", func(j *journalTest) {
		j.checkRun("", j.tasks)
		j.upgrade()
		j.checkRun("-resume", nil)
		j.checkRun("-resume", j.changeItem())
		j.checkRun("-resume", j.changeScript())
	}},
	{"failed", func(j *journalTest) {
		j.failSecondTask()
		j.upgrade()
		j.checkRun("-resume", j.tasks[1:2])
	}},
	{"failed, only failed", func(j *journalTest) {
		j.failSecondTask()
		j.upgrade()
		j.checkRun("-only-failed", j.tasks[1:2])
		j.checkRun("-resume", nil)
	}},
	{"killed", func(j *journalTest) {
		j.killDuringSecondTask()
		j.upgrade()
		j.checkRun("-resume", j.tasks[1:])
	}},
	{"killed, only failed", func(j *journalTest) {
		j.killDuringSecondTask()
		j.upgrade()
		j.checkRun("-only-failed", j.tasks[1:])
	}},
	{"changed item", func(j *journalTest) {
		j.checkRun("-resume", j.tasks)
		j.upgrade()
		j.checkRun("-resume", j.changeItem())
	}},
	{"changed script", func(j *journalTest) {
		j.checkRun("-resume", j.tasks)
		j.upgrade()
		j.checkRun("-resume", j.changeScript())
	}},
}

// TestJournalsStayResumable: this version continues a command that a release has run. It repeats no finished task, prints their
// saved stdout, and runs those that are unfinished or have changed.
func TestJournalsStayResumable(t *testing.T) {
	eachLocalRelease(t, func(t *testing.T, from *release) {
		for i, kind := range itemKinds {
			for j, target := range targets {
				for _, scenario := range selectScenarios(journalScenarios, from, i, j) {
					t.Run(kind.name+"/"+target.name+"/"+scenario.name, func(t *testing.T) {
						t.Parallel()
						scenario.run(newJournalTest(t, from, kind, target.on))
					})
				}
			}
		}
	})
}

// journalTest is a project with one command. It tracks the results that the command must have.
type journalTest struct {
	*project
	itemKind
	on      string
	version string // that the results have

	canTrace, hasTraced bool              // of the release
	onlyCopies          map[string]string // the release's outputs that may move aside, by path
}

func newJournalTest(t *testing.T, from *release, kind itemKind, on string) *journalTest {
	t.Helper()
	files := map[string]string{"task": taskScript}
	maps.Copy(files, kind.files)
	kind.tasks = slices.Clone(kind.tasks)
	kind.outputs = slices.Clone(kind.outputs)
	j := &journalTest{project: newProject(t, from, files), itemKind: kind, on: on, version: "v1", canTrace: from.level >= level.Traces}
	j.shell("chmod +x task")
	return j
}

// upgrade installs this version, which takes outputs for only copies unless the release's records show that they are none.
func (j *journalTest) upgrade() {
	j.t.Helper()
	if j.isIndirect && !j.hasTraced {
		j.onlyCopies = j.readFiles("out")
	}
	j.project.upgrade()
}

func (j *journalTest) commandLine(flag string) string {
	return fmt.Sprintf("agent run -on %s -j 1 -env CONTROL %s %s -- %s", j.on, j.items, flag, j.command)
}

// stdout returns what these tasks print.
func (j *journalTest) stdout(tasks ...string) string {
	var lines strings.Builder
	for _, task := range tasks {
		fmt.Fprintln(&lines, j.version, task)
	}
	return lines.String()
}

// checkRun runs the command with a flag. Only these tasks may run, and the results must be those of all tasks.
func (j *journalTest) checkRun(flag string, calls []string) {
	j.t.Helper()
	j.check(j.commandLine(flag), outcome{calls: calls, stdout: j.stdout(j.tasks...)})
	j.hasTraced = j.canTrace && flag == "-resume"
	j.checkOutputs()
	if j.editsItems {
		j.checkEditedOnce(j.tasks)
	}
}

// checkOutputs checks that -o has the outputs of all tasks, nothing that a killed run has left, and nothing moved aside but only copies.
func (j *journalTest) checkOutputs() {
	j.t.Helper()
	want := map[string]string{}
	for i, path := range j.outputs {
		want[path] = j.stdout(j.tasks[i])
	}
	got := j.readFiles("out")
	maps.DeleteFunc(got, func(path, content string) bool {
		name := filepath.Base(path)
		return j.onlyCopies != nil && strings.HasPrefix(path, "out/.sheaf-kept-files/") &&
			(name == ".gitignore" || j.onlyCopies["out/"+name] == content)
	})
	if table, ok := got["out/results.csv"]; ok {
		delete(got, "out/results.csv")
		for _, task := range j.tasks {
			if row := ",succeeded,0," + j.stdout(task); !strings.Contains(table, row) {
				j.t.Fatalf("got results.csv %q, want a row that ends with %q", table, row)
			}
		}
	}
	if !maps.Equal(got, want) {
		j.t.Fatalf("got outputs %q, want %q", got, want)
	}
}

func (j *journalTest) failSecondTask() {
	j.t.Helper()
	want := outcome{calls: j.tasks, stdout: j.stdout(j.tasks[0], j.tasks[2]), code: exitTasksFailed}
	j.checkFailure(j.commandLine(""), j.tasks[1], want)
}

func (j *journalTest) killDuringSecondTask() {
	j.t.Helper()
	// A task's stderr is printed only after the tasks before it are recorded.
	j.killDuring(j.commandLine(""), j.tasks[1], j.tasks[1]+" hangs")
	j.checkCalls(j.tasks[:2])
}

// changeItem changes the item of the second task, and returns the tasks that must run again.
func (j *journalTest) changeItem() []string {
	j.t.Helper()
	j.shell(j.change)
	j.tasks[1] = strings.Replace(j.tasks[1], "b", "x", 1)
	for i, path := range j.outputs {
		j.outputs[i] = strings.Replace(path, "word=b", "word=x", 1)
	}
	if j.changesAll {
		return j.tasks
	}
	return j.tasks[1:2]
}

// changeScript changes the script that the command names, and returns the tasks that must run again.
func (j *journalTest) changeScript() []string {
	j.t.Helper()
	j.shell("sed -i s/v1/v2/ task")
	if j.editsItems {
		return nil // no file is edited twice
	}
	j.version = "v2"
	return j.tasks
}
