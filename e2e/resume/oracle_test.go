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
	"time"

	"github.com/sheaf-run/agent/e2e/harness"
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

// sharedFiles ends the task if it runs in place. On copies, two tasks must not return one path.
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
		{name: "concurrently", flags: "-j 3"},
		{name: "on copies", flags: "-j 3 -on cluster", onCopies: true},
	} {
		for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
			t.Run(fmt.Sprintf("%s/seed %d", target.name, seed), func(t *testing.T) {
				t.Parallel()
				o := &oracle{target: target, project: newProject(t, nil), random: rand.New(rand.NewPCG(seed, uint64(i))),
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
		o.editOutput, o.deleteOutput, o.rewriteFiles, o.editUnrelated, o.editShared}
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
}

func (o *oracle) create() {
	script := strings.ReplaceAll(compiler, "ROOT", o.root)
	if !o.onCopies {
		script += sharedFiles
	}
	o.write("compile.sh", script)
	o.write("../calls", "")
	o.check(os.Chmod(o.path("../calls"), 0o666)) // the node may have another user
	o.write("opt/README", "")
	for n := range headers - 1 {
		o.write(fmt.Sprintf("inc/%d.h", n), o.newHeader(n))
	}
	for range 5 {
		o.addItem()
	}
	if !o.onCopies {
		o.set("src/"+o.pick(o.items())+".in", "items\n")
	}
}

func (o *oracle) line(flags string) string {
	return "agent run 'src/*.in' -o out -resume -prune -ignore '../{calls,block-*}' " + flags + " -- sh compile.sh {} {out}"
}

// resume runs the command to its end.
func (o *oracle) resume() {
	want := o.invalidate()
	// The name of a temporary file is free for the user.
	finished := slices.Collect(maps.Keys(o.records))
	for _, name := range finished {
		o.write(name+".tmp", "mine")
	}
	got := o.mustRun(o.line(o.flags))
	for _, name := range finished {
		o.check(os.RemoveAll(o.path(name + ".tmp")))
	}
	o.finish(got.calls, want, len(want))
	o.compareResults(got.Stdout)
}

// interrupt sends a signal while a task is halfway. With one slot, exactly the tasks before it have finished.
func (o *oracle) interrupt(signal syscall.Signal) {
	for len(o.findStale()) < 2 {
		o.touchItem()
	}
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
		maps.DeleteFunc(tree, func(name, _ string) bool { return !isOutput(name) || strings.HasPrefix(name, "out/.sheaf-kept-") })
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
			isValid = isValid && o.read(file) == content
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

// invalidate is findStale for a run that starts.
func (o *oracle) invalidate() []string {
	stale := o.findStale()
	for _, name := range stale {
		delete(o.records, name)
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
			r.files[output] = o.read(output)
		}
		o.records[name] = r
	}
}

// expand adds what the compiler uses for a file of an item.
func (o *oracle) expand(r *record, item, file string) {
	r.files[file] = o.read(file)
	for line := range strings.Lines(r.files[file]) {
		switch word, argument, _ := strings.Cut(strings.TrimSpace(line), " "); word {
		case "include":
			o.expand(r, item, "inc/"+argument+".h")
		case "result":
			r.files["src/"+argument+".res"], r.writers = o.read("src/"+argument+".res"), append(r.writers, argument)
		case "notes": // neither outputs nor items count
			r.globs["src/*.note"] = o.glob("src/*.note")
		case "items": // there is always another item
			r.globs["src/*.note"], r.globs["src/*.in"] = o.glob("src/*.note"), o.glob("src/*.in")
			for _, other := range o.items() {
				r.files["src/"+other+".in"] = o.read("src/" + other + ".in")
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

func (o *oracle) glob(pattern string) string {
	names, err := filepath.Glob(o.path(pattern))
	o.check(err)
	return strings.Join(names, " ")
}

// The edits. Contents have few values, so that they also change back.

func (o *oracle) pick(list []string) string { return list[o.random.IntN(len(list))] }

func (o *oracle) newText() string { return fmt.Sprintf("text %d\n", o.random.IntN(3)) }

// newHeader returns the content of a header, which may include a later one.
func (o *oracle) newHeader(n int) string {
	if next := n + 1 + o.random.IntN(headers); next < headers {
		return o.newText() + fmt.Sprintf("include %d\n", next)
	}
	return o.newText()
}

// set writes a file, or deletes it.
func (o *oracle) set(name, content string) {
	o.t.Logf("set %s to %.80q", name, content)
	if content == absent {
		o.check(os.RemoveAll(o.path(name)))
	} else {
		o.write(name, content)
	}
}

// toggle writes a file, or deletes one that exists in a third of the cases.
func (o *oracle) toggle(name, content string) {
	if o.exists(name) && o.random.IntN(3) == 0 {
		content = absent
	}
	o.set(name, content)
}

func (o *oracle) writeItem(name string) {
	o.versions[name]++
	content := fmt.Sprintf("version %d\n", o.versions[name]) + o.pick([]string{"", "include 0\n", "include 1\n", "include 2\n"})
	switch position, kind := slices.Index(o.items(), name), o.random.IntN(6); {
	case kind < 2:
		content += "notes\n"
	case kind == 2 && !o.onCopies:
		content += "items\n"
	case kind > 2 && position > 0 && o.isOrdered:
		content += "result " + o.pick(o.items()[:position]) + "\n"
	}
	o.set("src/"+name+".in", content)
}

func (o *oracle) addItem() {
	name := fmt.Sprint(10 + o.random.IntN(90))
	if slices.Contains(o.used, name) {
		o.addItem()
		return
	}
	o.used = append(o.used, name)
	o.writeItem(name)
}

func (o *oracle) editItem() { o.writeItem(o.pick(o.items())) }

// touchItem repeats an item, because items are also compared by their times, but not the tasks that have read it.
func (o *oracle) touchItem() {
	name := o.pick(o.items())
	o.versions[name]++
	o.t.Logf("touch %s", name)
	info, err := os.Stat(o.path("src/" + name + ".in"))
	o.check(err)
	o.check(os.Chtimes(o.path("src/"+name+".in"), info.ModTime(), info.ModTime().Add(-time.Second)))
}

// deleteItem also deletes the outputs that -prune does not remove.
func (o *oracle) deleteItem() {
	name := o.pick(o.items())
	delete(o.versions, name)
	delete(o.records, name)
	o.set("src/"+name+".in", absent)
	o.set("src/"+name+".res", absent)
	if out := "out/" + name + ".in"; o.read(out) == edited {
		o.set(out, absent)
	}
}

func (o *oracle) editHeader() {
	n := o.random.IntN(headers)
	o.toggle(fmt.Sprintf("inc/%d.h", n), o.newHeader(n))
}

func (o *oracle) editOptions() { o.toggle("opt/"+o.pick(o.items())+".conf", o.newHeader(0)) }

func (o *oracle) editNote() { o.toggle("src/"+o.pick([]string{"x", "y"})+".note", o.newText()) }

func (o *oracle) editOutput() { o.set(o.pick(outputs(o.pick(o.items()))), edited) }

func (o *oracle) deleteOutput() { o.set(o.pick(outputs(o.pick(o.items()))), absent) }

// rewriteFiles replaces the inputs other than items by new files with the same content.
func (o *oracle) rewriteFiles() {
	for name, content := range o.tree() {
		if slices.Contains([]string{".h", ".conf", ".note", ".sh"}, filepath.Ext(name)) {
			o.set(name, absent)
			o.set(name, content)
		}
	}
}

func (o *oracle) editUnrelated() {
	for _, name := range []string{"plot.py", "inc/unused.h", "opt/unused.conf"} {
		o.toggle(name, o.newText())
	}
}

// editShared edits the file that tasks append to, and the one that they overwrite if several finished tasks have.
func (o *oracle) editShared() {
	if o.toggle("log", o.newText()); len(o.records) > 1 {
		o.toggle("last", o.newText())
	}
}
