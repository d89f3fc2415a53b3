package resume

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

// compiler is the task. It interprets the lines of its item, and so finds files that neither the command nor the script names. ROOT is
// the directory above the project, where the test controls it.
const compiler = `name=$(basename "$1" .in)
echo "$name" >>ROOT/calls
expand() {
	[ -e "$1" ] || { echo "no $1"; return; }
	while read -r word argument; do
		case $word in
		include) expand "inc/$argument.h" ;;
		result) cat "src/$argument.res" 2>/dev/null || echo "no $argument" ;;
		notes) echo src/*.note ;;
		update) cat 0<>"inc/$argument.db" ;;
		list) perl -e 'open F, "+>>", shift; seek F, 0, 0; print <F>' "opt/$name.list" ;;
		items) cat src/*.in | cksum ;;
		*) echo "$word $argument" ;;
		esac
	done <"$1"
}
echo partial | tee "$2" >"src/$name.res"
[ ! -e "ROOT/block-$name" ] || { echo blocked >&2; exec sleep 600; }
{ expand "$1"; expand "opt/$name.conf"; } >"$name.tmp"
cp "$name.tmp" "src/$name.res"
cksum <"$name.tmp" | tee "$2"
rm "$name.tmp"
`

// ownState ends the task if it runs in place. None of its files counts.
const ownState = `[ -p "$name.pipe" ] || mkfifo "$name.pipe"
: >>opt/lock
echo "$name" >"$HOME/.state-$name"
`

// sharedFiles follows that on some targets. On copies, two tasks must not return one path.
const sharedFiles = `echo "$name" >>log; echo "$name" >last`

const (
	headers = 4
	edited  = "edited\n"
	absent  = "\x00" // in place of the content of a file
)

// TestOracle: after each -resume of a random history, exactly the items that the rules select have run, and the results are those of a
// run from nothing.
func TestOracle(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t,
		harness.ClusterConfig{Servers: 1, Clients: 1, TLS: true, ACL: true, ClientSettings: `drivers = ["exec"]`})
	env := cluster.UserEnv()
	for i, target := range []target{
		{name: "in order", flags: "-j 1", isOrdered: true},
		{name: "concurrently", flags: "-j 3", shares: true},
		{name: "on copies", flags: "-j 3 -on cluster", onCopies: true},
	} {
		for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
			t.Run(fmt.Sprintf("%s/seed %d", target.name, seed), func(t *testing.T) {
				t.Parallel()
				o := &oracle{target: target, project: newProject(t, nil), random: seeded.Rand(seed, uint64(i)),
					versions: map[string]int{}, records: map[string]record{}}
				o.env = append(o.env, env...)
				o.play()
			})
		}
	}
}

// target says where and how tasks run.
type target struct {
	name, flags string
	isOrdered   bool // tasks may read the results of earlier ones
	onCopies    bool // tasks do not see other items
	shares      bool // tasks write shared files, so that no success is held
}

// oracle is a project, and a model of what -resume knows about it.
type oracle struct {
	target
	*project
	random   *rand.Rand
	versions map[string]int    // by the names of the present items: the number of their edits
	records  map[string]record // by the names of the finished items
	used     []string          // the names of all items so far
}

// record is what the result of a task depends on.
type record struct {
	version int
	files   map[string]string // the content of its inputs and outputs
	globs   map[string]string // the names that count in its listings
	writers []string          // the items whose results it has read
}

// play makes each edit twice, in a random order. A -resume follows every other edit, and an interrupted one every sixth.
func (o *oracle) play() {
	o.create()
	o.resume()
	o.addItem() // it counts only for the listing of the task that has read all items
	o.resume()
	edits := []func(){o.addItem, o.editItem, o.touchItem, o.deleteItem, o.editHeader, o.editHeader, o.editOptions, o.editNote,
		o.editOutput, o.deleteOutput, o.rewriteFiles, o.editUnrelated, o.editShared,
		o.editDatabase, o.editList, o.editOwnState, o.changeMode}
	edits = slices.Concat(edits, edits)
	o.random.Shuffle(len(edits), func(i, j int) { edits[i], edits[j] = edits[j], edits[i] })
	signals := []syscall.Signal{syscall.SIGINT, syscall.SIGKILL}
	for i, edit := range edits {
		switch edit(); {
		case i%2 == 1:
			o.resume()
		case i%6 == 0:
			o.interrupt(signals[i/6%2])
		}
	}
	o.resume()
	o.accept()
	o.undo()
	clear(o.records)
	o.resume("-rerun")
}

// accept makes a change that alters no result, and has it accepted.
func (o *oracle) accept() {
	o.changeMode()
	for _, r := range o.records {
		for file := range r.files {
			r.files[file] = o.state(file)
		}
	}
	name := o.pick(o.items())
	o.versions[name]++
	o.resume("-accept -redo src/" + name + ".in")
	o.resume()
}

// undo interrupts the run that follows an edit of all headers, and then takes the edit back.
func (o *oracle) undo() {
	before := map[string]string{}
	for n := range headers {
		name := fmt.Sprintf("inc/%d.h", n)
		before[name] = o.read(name)
		o.set(name, edited)
	}
	o.interrupt(syscall.SIGINT)
	for name, content := range before {
		o.set(name, content)
	}
	o.resume()
}

func (o *oracle) create() {
	script := strings.ReplaceAll(compiler, "ROOT", o.root)
	if !o.onCopies {
		script += ownState
	} else { // no item has that word, but the glob would fail a task that lists src for its notes
		script = strings.Replace(script, "items) cat src/*.in | cksum ;;", "", 1)
	}
	if o.shares {
		script += sharedFiles
	}
	o.write("compile.sh", script)
	o.write("../calls", "")
	o.check(os.Chmod(o.path("../calls"), 0o666)) // the node may have another user
	o.write("opt/lock", "")
	o.write("inc/0.db", o.newText())
	for n := range headers - 1 {
		o.write(fmt.Sprintf("inc/%d.h", n), o.newHeader(n))
	}
	for range 5 {
		o.addItem()
	}
	if !o.onCopies {
		o.set("src/"+o.pick(o.items())+".in", "items\nupdate 0\nlist\n")
	}
}

func (o *oracle) line(flags string) string {
	return "agent run 'src/*.in' -o out -resume -prune -ignore '../{calls,block-*}' " + flags + " -- sh compile.sh {} {out}"
}

// resume runs the command to its end.
func (o *oracle) resume(flags ...string) {
	o.restoreLog()
	want := o.invalidate()
	// The name of a temporary file is free for the user.
	finished := slices.Collect(maps.Keys(o.records))
	for _, name := range finished {
		o.write(name+".tmp", "mine")
	}
	got := o.mustRun(o.line(o.flags + " " + strings.Join(flags, " ")))
	for _, name := range finished {
		o.check(os.RemoveAll(o.path(name + ".tmp")))
	}
	o.finish(got.calls, want, len(want))
	o.compareResults(got.Stdout)
}

// restoreLog checks that no task starts while the log lacks the parts of finished items, and then writes a new one.
func (o *oracle) restoreLog() {
	if !o.shares || o.exists("log") || len(o.findStale()) == len(o.items()) {
		return
	}
	if got := o.mustRun("exits 2 " + o.line(o.flags)); len(got.calls) > 0 || !strings.Contains(got.Stderr, `"log" is gone`) {
		o.t.Fatalf("got the tasks %q and %q, want only an error about the log", got.calls, got.Stderr)
	}
	o.set("log", edited)
}

// interrupt sends a signal while a task is halfway. With one slot, exactly the tasks before it have finished.
func (o *oracle) interrupt(signal syscall.Signal) {
	for len(o.findStale()) < 2 {
		o.editItem()
	}
	o.restoreLog()
	want := o.invalidate()
	finished := o.random.IntN(len(want))
	block := "../block-" + want[finished]
	o.write(block, "")
	o.check(os.Truncate(o.path("../calls"), 0))
	process, err := harness.StartProcess(o.command(o.line(strings.Replace(o.flags, "-j 3", "-j 1", 1))), filepath.Join(o.root, "log"))
	o.check(err)
	defer process.Kill()
	// Its output is printed once all earlier tasks are recorded.
	harness.WaitFor(o.t, "the task to block", func() bool { return !process.Running() || strings.Contains(process.Log(), "blocked") })
	o.check(syscall.Kill(process.PID(), signal))
	harness.WaitFor(o.t, "the command to exit", func() bool { return !process.Running() })
	o.t.Logf("%s at %s: %s\n%s", signal, want[finished], process.State(), process.Log())
	checkSignaled(o.t, process, signal)
	o.check(os.Remove(o.path(block)))
	o.finish(strings.Fields(o.read("../calls")), want[:finished+1], finished)
}

// compareResults compares stdout and the outputs with those of a plain loop over a copy of the user's files.
func (o *oracle) compareResults(stdout string) {
	isOutput := func(name string) bool { return strings.HasPrefix(name, "out/") || filepath.Ext(name) == ".res" }
	got, inputs := o.tree(), o.tree()
	maps.DeleteFunc(inputs, func(name, _ string) bool { return isOutput(name) })
	fresh := newProject(o.t, inputs)
	if want := fresh.mustRun(`mkdir out; for f in src/*.in; do sh compile.sh $f out/${f#src/}; done`).Stdout; stdout != want {
		o.t.Fatalf("got stdout\n%s\nwant\n%s", stdout, want)
	}
	want := fresh.tree()
	for _, tree := range []map[string]string{got, want} {
		// After kill -9, nobody knows that no task has deleted the item of an output, so that is kept.
		maps.DeleteFunc(tree, func(name, _ string) bool {
			return !isOutput(name) || strings.HasPrefix(name, "out/.sheaf-kept-files/unfinished")
		})
	}
	if !maps.Equal(got, want) {
		o.t.Fatalf("got the outputs\n%q\nwant\n%q", got, want)
	}
}

// The model.

// findStale returns the items that have to run, in order.
func (o *oracle) findStale() (stale []string) {
	for _, name := range o.items() {
		r, isValid := o.records[name]
		isValid = isValid && r.version == o.versions[name]
		for file, content := range r.files {
			isValid = isValid && o.state(file) == content
		}
		for glob, names := range r.globs {
			isValid = isValid && o.glob(glob) == names
		}
		if !isValid || slices.ContainsFunc(r.writers, func(writer string) bool { return slices.Contains(stale, writer) }) {
			stale = append(stale, name)
		}
	}
	return stale
}

// invalidate is findStale for a run that starts. A record that it holds counts again if the files are restored.
func (o *oracle) invalidate() []string {
	stale := o.findStale()
	for _, name := range stale {
		if o.shares {
			delete(o.records, name)
		}
	}
	return stale
}

// finish compares the tasks that have started, and records the first ones as finished.
func (o *oracle) finish(got, want []string, finished int) {
	if !slices.Equal(got, want) {
		o.t.Fatalf("got the tasks %q, want %q", got, want)
	}
	for _, name := range want[:finished] {
		r := record{version: o.versions[name], files: map[string]string{}, globs: map[string]string{}}
		o.expand(&r, name, "src/"+name+".in")
		o.expand(&r, name, "opt/"+name+".conf")
		for _, output := range outputs(name) {
			r.files[output] = o.state(output)
		}
		o.records[name] = r
	}
}

// expand adds what the compiler uses for a file of an item.
func (o *oracle) expand(r *record, item, file string) {
	r.files[file] = o.state(file)
	for line := range strings.Lines(o.read(file)) {
		switch word, argument, _ := strings.Cut(strings.TrimSpace(line), " "); word {
		case "include":
			o.expand(r, item, "inc/"+argument+".h")
		case "result":
			r.files["src/"+argument+".res"], r.writers = o.state("src/"+argument+".res"), append(r.writers, argument)
		case "update":
			r.files["inc/"+argument+".db"] = o.state("inc/" + argument + ".db")
		case "list":
			r.files["opt/"+item+".list"] = o.state("opt/" + item + ".list")
		case "notes": // neither outputs nor items count
			r.globs["src/*.note"] = o.glob("src/*.note")
		case "items": // there is always another item
			r.globs["src/*.note"], r.globs["src/*.in"] = o.glob("src/*.note"), o.glob("src/*.in")
			for _, other := range o.items() {
				r.files["src/"+other+".in"] = o.state("src/" + other + ".in")
			}
		}
	}
}

func outputs(item string) []string { return []string{"out/" + item + ".in", "src/" + item + ".res"} }

func (o *oracle) items() []string { return slices.Sorted(maps.Keys(o.versions)) }

func (o *oracle) read(name string) string {
	if !o.exists(name) {
		return absent
	}
	return harness.ReadFile(o.t, o.path(name))
}

// state returns what counts of a file: its content, and of a header also whether it is executable.
func (o *oracle) state(name string) string {
	if info, err := os.Stat(o.path(name)); err == nil && filepath.Ext(name) == ".h" {
		return fmt.Sprint(info.Mode()&0o100, o.read(name))
	}
	return o.read(name)
}

func (o *oracle) glob(pattern string) string {
	names, err := filepath.Glob(o.path(pattern))
	o.check(err)
	return strings.Join(names, " ")
}
