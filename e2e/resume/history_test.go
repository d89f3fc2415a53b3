package resume

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of TestHistories and TestOracle")
	seeds     = flag.Uint64("seeds", 1, "the number of histories for each command")
)

// countLine matches all that -q may hide.
var countLine = regexp.MustCompile(`(?m)^\d+ of \d+ items? done, \d+ to run(: .*)?\n`)

// workScript is the task. It fails for the item $_FAIL, and blocks halfway for the item $_BLOCK. Variables with such
// names repeat nothing.
const workScript = `#!/bin/sh
. ./lib.sh
mode=$1 out=$2
shift 2
pause() {
	for f; do
		echo "$f" >>"$CALLS"
		[ "$f" != "$_FAIL" ] || exit 1
		[ "$f" != "$_BLOCK" ] || { echo blocked >&2; : >"$HOME/blocked"; exec sleep 600; }
	done
}
case $mode in
file) echo "$version" >"$out"; pause "$@"; cat "$@" >>"$out"; echo end >>"$out" ;;
dir) for f; do echo "$version" >"$out/${f##*/}"; done; pause "$@"; for f; do { cat "$f"; echo end; } >>"$out/${f##*/}"; done ;;
beside) echo "$version" >"${1%.txt}.small.txt"; pause "$@"; cat "$1" >>"${1%.txt}.small.txt" ;;
copy) cp "$1" "$1.copy"; pause "$@" ;;
pause) pause "$@"; exit ;;
pack) out=packs/${1##*/}; echo "$version" >"$out"; pause "$@"; for f; do echo "$version $f $(cat "$f")"; done >"$out"; exit ;;
*) pause "$@" ;;
esac
for f; do
	[ $mode = dir ] || echo "$version $f $(cat "$f")"
	case $mode in
	number) echo "$out" ;;
	modify) echo shrunk >>"$f" ;;
	consume) mv "$f" "$f.done.txt" ;;
	esac
done
`

// scenario is a command whose tasks are deterministic.
type scenario struct {
	name, line string // FLAGS stands for further flags
	// destructive tasks change their items. Nothing can repeat them after a change of code, or repair one that is killed halfway.
	destructive bool
	// parts means that tasks read further files that are named after their items.
	parts bool
	// reverts means that items change and change back.
	reverts bool
	// product is the extension of an output that the command does not name.
	product string
	// appends means that tasks append to all.log, which also keeps what earlier attempts have added.
	appends bool
	// unnamed means that only a trace links the outputs in res to their items, so all runs have one.
	unnamed bool
	// chained means that tasks read what earlier ones have written. Without a trace, -resume would ask, so all runs have one.
	chained bool
	// packs means that each batch writes one file, named after its first item. Together they have the records of a run from nothing.
	packs bool
}

var scenarios = []scenario{
	{name: "out", line: `agent run FLAGS 'in/**/*.txt' -o out -- ./work.sh file {out} {}`},
	{name: "beside", line: `agent run FLAGS 'in/**/*.txt' -tag -- ./work.sh beside - {}`},
	{name: "batches", line: `agent run FLAGS in/*/*.txt -n 3 -- ./work.sh print - {}`},
	{name: "batches with out", line: `agent run FLAGS 'in/**/*.txt' -n 3 -o out -- ./work.sh dir {out}/ {}`},
	{name: "groups", line: `agent run FLAGS 'in/**/*.txt' -group-by '(\d)\d[^/]*$' -uneven -o out -- ./work.sh file {out} {}`},
	{name: "numbers", line: `agent run FLAGS -- ./work.sh number {#} {} < <(find in -type f | sort)`},
	{name: "rows",
		line: `(echo path; find in -type f | sort) >../rows.csv; ` +
			`agent run FLAGS -rows ../rows.csv -o out -- ./work.sh file {out} {path}`},
	{name: "parts", parts: true,
		line: `agent run FLAGS 'in/**/*.txt' -- './work.sh print - {} && { cat {.}_*.part {//}/conf/* 2>/dev/null || :; }'`},
	{name: "modify", line: `agent run FLAGS 'in/**/*.txt' -- ./work.sh modify - {}`, destructive: true},
	{name: "consume", line: `agent run FLAGS 'in/**/*.txt' -- ./work.sh consume - {}`, destructive: true},
	{name: "appends", line: `agent run FLAGS 'in/**/*.txt' -- 'cat {} >>all.log; ./work.sh print - {}'`, appends: true},
	{name: "products", line: `agent run FLAGS 'in/**/*.txt' -- ./work.sh copy - {}`, product: ".copy"},
	{name: "values", reverts: true,
		line: `(echo name,v; for f in in/*/*.txt; do echo "${f%.txt},$(cat "$f")"; done) >../rows.csv; ` +
			`agent run FLAGS -rows ../rows.csv -ignore 'in/*/*.txt' -- ` + // otherwise -resume asks whether a plain run has read them
			`'echo {v} >{name}.v; ./work.sh pause - "$(printf %s.txt {name})"'`},
	{name: "commands", reverts: true, chained: true,
		line: `(for f in in/*/*.txt; do printf 'cat %q >%q.s; ./work.sh print - %q\n' "$f" "$f" "$f"; done; ` +
			`printf cat; printf ' %q.s' in/*/*.txt; echo ' >all'; echo 'cat all >final') >../list; agent run FLAGS -j 1 -- {} <../list`},
	{name: "unnamed", unnamed: true,
		line: `mkdir -p res; agent run FLAGS 'in/**/*.txt' -- './work.sh print - {} && cat {} >"res/r$(basename {} .txt)"'`},
	{name: "unnamed values", unnamed: true, reverts: true,
		line: `mkdir -p res; (echo name,v; for f in in/*/*.txt; do echo "${f%.txt},$(cat "$f")"; done) >../rows.csv; ` +
			`agent run FLAGS -rows ../rows.csv -- './work.sh pause - "$(printf %s.txt {name})" && echo {v} >"res/r$(basename {name})"'`},
	{name: "packs", packs: true, line: `mkdir -p packs; agent run FLAGS 'in/**/*.txt' -n 3 -- ./work.sh pack - {}`},
	{name: "index", line: `agent run FLAGS 'in/**/*.txt' -n 2 -- './work.sh number $SHEAF_PARTITION_INDEX {}'`},
}

// TestHistories: after any history of interrupts, kills, failures and edits, -resume leaves the result of a run from nothing.
func TestHistories(t *testing.T) {
	for i, s := range scenarios {
		for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
			t.Run(fmt.Sprintf("%s/seed %d", s.name, seed), func(t *testing.T) {
				t.Parallel()
				h := &history{scenario: s, random: seeded.Rand(seed, uint64(i)), killedOutputs: map[string]string{},
					inputs: map[string]string{"work.sh": workScript, "lib.sh": "version=100\n"}}
				h.project = newProject(t, h.inputs)
				h.user.IsRoot = (uint64(i)+seed)%3 == 0 // a third of them, if the test runs as root
				h.play()
			})
		}
	}
}

// history is a sequence of random events in a project.
type history struct {
	scenario
	*project
	random  *rand.Rand
	inputs  map[string]string // the user's files, as the user wrote them
	used    map[int]bool      // the numbers in the names of items
	edits   int
	started bool
	deleted bool

	overwritten []string // the outputs that the user has replaced by overwrittenOutput
	// killedOutputs has the outputs that runs have placed before kill -9. The last of them may have no record.
	killedOutputs    map[string]string
	missesUnfinished bool // a run has reported that an unfinished item is gone
}

const overwrittenOutput = "another end\n"

func (h *history) play() {
	for range 7 {
		h.addItem()
	}
	for range 4 {
		h.attempt()
		for range h.random.IntN(4) {
			if h.edit(); h.parts {
				h.editPart()
			}
		}
		if h.reverts || h.product != "" {
			h.editAndRestore()
		}
	}
	if h.unnamed && !h.reverts {
		h.mustRun(h.withFlags("-resume"))
		item := h.pickItem()
		h.check(os.Remove(h.path("res/r" + strings.TrimSuffix(filepath.Base(item), ".txt"))))
	}
	loud, quiet := h.mustRun(h.withFlags("-resume -dry-run")).Stderr, h.mustRun(h.withFlags("-resume -dry-run -q")).Stderr
	if want := countLine.ReplaceAllString(loud, ""); quiet != want {
		h.t.Errorf("-q: got %q, want %q", quiet, want)
	}
	got := h.mustRun(h.withFlags("-resume -prune -q")) // what the user has to act on is printed even so
	h.noteMissing(got.Stderr)
	if h.deleted && strings.Contains(got.Stderr, "their {out} has moved aside") { // after kill -9, a task may have deleted the item
		h.mustRun("rm -r out/.sheaf-kept-files")
	}
	for _, name := range h.overwritten { // -prune keeps what the user has edited
		if h.tree()[name] == overwrittenOutput && strings.Contains(got.Stderr, "remove them yourself") {
			h.check(os.Remove(h.path(name)))
		}
	}
	fresh := newProject(h.t, h.inputs)
	want := fresh.mustRun(h.withFlags(""))
	if got.Stdout != want.Stdout {
		h.t.Errorf("got stdout\n%s\nwant\n%s", got.Stdout, want.Stdout)
	}
	gotTree, wantTree := h.tree(), fresh.tree()
	if h.packs {
		h.unpack(gotTree)
		h.unpack(wantTree)
	}
	if h.appends {
		isMissing := func(line string) bool { return !strings.Contains(gotTree["all.log"], line) }
		if !slices.ContainsFunc(sortedLines(wantTree["all.log"]), isMissing) {
			gotTree["all.log"] = wantTree["all.log"]
		}
	}
	for name, content := range wantTree {
		if gotTree[name] != content {
			h.t.Errorf("%s: got %q, want %q", name, gotTree[name], content)
		}
	}
	for name, content := range gotTree {
		_, wanted := wantTree[name]
		if h.missesUnfinished && h.killedOutputs[name] == content && content != "" { // -prune deletes nothing without a record
			continue
		}
		if !wanted && (!h.deleted || strings.HasPrefix(name, "out/") || strings.Contains(name, ".sheaf") || strings.Count(name, ".") > 3) {
			h.t.Errorf("got the file %s, want none", name)
		}
	}
	if again := h.mustRun(h.withFlags("-resume")); len(again.calls) > 0 || again.Stdout != want.Stdout {
		h.t.Errorf("a further -resume: got calls %q and stdout\n%s\nwant no calls and\n%s", again.calls, again.Stdout, want.Stdout)
	}
}

func (h *history) noteMissing(stderr string) {
	h.missesUnfinished = h.missesUnfinished || h.deleted && strings.Contains(stderr, "that the earlier run did not finish")
}

func sortedLines(text string) []string { return slices.Sorted(strings.Lines(text)) }

// unpack replaces the packs in a tree by their records. It leaves out those that are named after a deleted item.
func (h *history) unpack(tree map[string]string) {
	records := ""
	for name, content := range tree {
		if base, ok := strings.CutPrefix(name, "packs/"); ok {
			if delete(tree, name); h.exists("in/a/"+base) || h.exists("in/b/"+base) {
				records += content
			}
		}
	}
	tree["packs"] = strings.Join(sortedLines(records), "")
}

func (h *history) withFlags(flags string) string { return strings.Replace(h.line, "FLAGS", flags, 1) }

func (h *history) set(name, content string) {
	h.t.Logf("write %s", name)
	h.inputs[name] = content
	h.write(name, content)
}

// content returns a new content, which has the size of all others.
func (h *history) content() string {
	h.edits++
	return fmt.Sprintf("content %03d\n", h.edits)
}

func (h *history) addItem() {
	if h.used == nil {
		h.used = map[int]bool{}
	}
	n := 10 + h.random.IntN(40)
	for h.used[n] {
		n = 10 + h.random.IntN(40)
	}
	h.used[n] = true
	h.set(fmt.Sprintf("in/%c/%d%s.txt", 'a'+n%2, n, []string{"", " x", "$(y)'"}[n%3]), h.content())
}

// pickItem returns an item that exists, or "".
func (h *history) pickItem() string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(h.inputs)), func(name string) bool {
		return !strings.HasSuffix(name, ".txt") || !h.exists(name)
	})
	if len(names) == 0 {
		return ""
	}
	return names[h.random.IntN(len(names))]
}

func (h *history) edit() {
	switch item, event := h.pickItem(), h.random.IntN(9); {
	case event < 2 || item == "" || len(h.inputs) < 5:
		h.addItem()
	case event < 5:
		h.set(item, h.content())
	case event < 7:
		h.t.Logf("delete %s", item)
		h.check(os.Remove(h.path(item)))
		delete(h.inputs, item)
		h.deleted = true
	case event == 7 && !h.destructive:
		h.edits++
		h.set("lib.sh", fmt.Sprintf("version=%d\n", 100+h.edits))
	default:
		if outputs, _ := filepath.Glob(h.path("out/[^.]*")); len(outputs) > 0 {
			h.t.Logf("delete or overwrite %s", outputs[0])
			if info, err := os.Stat(outputs[0]); err == nil && !info.IsDir() && h.edits%2 == 0 {
				h.check(os.WriteFile(outputs[0], []byte(overwrittenOutput), 0o644))
				h.overwritten = append(h.overwritten, "out/"+filepath.Base(outputs[0]))
			} else {
				h.check(os.RemoveAll(outputs[0]))
			}
		}
	}
}

// editAndRestore empties the product of an item, or else changes the item for one run.
func (h *history) editAndRestore() {
	item := h.pickItem()
	if h.product != "" {
		h.write(item+h.product, "")
		return
	}
	content := h.inputs[item]
	h.set(item, h.content())
	h.mustRun(h.withFlags("-resume"))
	h.set(item, content)
}

// editPart writes or deletes a file that the task of an item finds by a glob.
func (h *history) editPart() {
	item := h.pickItem()
	name := []string{strings.TrimSuffix(item, ".txt") + "_1.part", filepath.Dir(item) + "/conf/x"}[h.random.IntN(2)]
	if !h.exists(name) || h.random.IntN(2) == 0 {
		h.set(name, h.content())
		return
	}
	h.check(os.Remove(h.path(name)))
	delete(h.inputs, name)
}

// attempt runs the command to its end, to a failure, or until it gets a signal.
func (h *history) attempt() {
	flags := []string{"-resume", "-resume", "-resume", "-only-failed"}[h.random.IntN(4)]
	if !h.started {
		if flags, h.started = "", true; h.unnamed || h.chained {
			flags = "-resume"
		}
	}
	item := h.pickItem()
	switch h.random.IntN(6) {
	case 0:
		got := h.run(h.withFlags(flags))
		h.checkCode(got.Code, 0, got.Stderr)
	case 1:
		got, want := h.run(h.withFlags(flags), "_FAIL="+item), 0
		if slices.Contains(got.calls, item) {
			want = 3
		}
		h.checkCode(got.Code, want, got.Stderr)
	case 2, 3:
		h.interrupt(flags, item, syscall.SIGINT)
	default:
		h.interrupt(flags, item, syscall.SIGKILL)
	}
	for name, content := range h.tree() {
		if strings.HasPrefix(name, "out/") && !strings.HasSuffix(content, "end\n") && content != "staging" && content != "kept" &&
			name != "out/results.csv" {
			h.t.Errorf("%s: got %q, want a whole file", name, content)
		}
	}
}

// checkCode checks the exit code of an attempt. -only-failed rejects a list from which an unfinished item was deleted, and one in
// which the outputs of finished rows would get other numbers.
func (h *history) checkCode(got, want int, stderr string) {
	h.t.Helper()
	h.noteMissing(stderr)
	if h.deleted && strings.Contains(stderr, "the list lacks") || h.name == "rows" && strings.Contains(stderr, "{#} has changed") {
		want = 2
	}
	if got != want {
		h.t.Fatalf("got exit code %d, want %d", got, want)
	}
}

// interrupt sends a signal when the task of an item is halfway, if it runs. Other tasks are at any point, unless they are destructive.
func (h *history) interrupt(flags, item string, signal syscall.Signal) {
	marker := filepath.Join(h.root, "blocked")
	_ = os.Remove(marker) // it may not exist
	if flags += " -j 3"; h.destructive {
		flags = strings.Replace(flags, "3", "1", 1)
	}
	before, cmd := h.tree(), h.command(h.withFlags(flags), "_BLOCK="+item)
	process, err := harness.StartProcess(cmd, filepath.Join(h.root, "log"))
	h.check(err)
	defer process.Kill()
	harness.WaitFor(h.t, "the task to block", func() bool {
		_, err := os.Stat(marker)
		// Its output is printed once all earlier tasks are recorded.
		return !process.Running() || err == nil && (!h.destructive || strings.Contains(process.Log(), "blocked"))
	})
	_ = cmd.Process.Signal(signal) // it may have ended
	harness.WaitFor(h.t, "the command to exit", func() bool { return !process.Running() })
	h.t.Logf("$ %s, %s at %s: %s\n%s", h.withFlags(flags), signal, item, process.State(), process.Log())
	h.noteMissing(process.Log())
	if !h.exists("../blocked") {
		h.checkCode(process.State().ExitCode(), 0, process.Log())
		return
	}
	checkSignaled(h.t, process, signal)
	for name, content := range h.tree() {
		if signal == syscall.SIGKILL && strings.HasPrefix(name, "out/") && content != before[name] && content != "staging" {
			h.killedOutputs[name] = content
		}
	}
}
