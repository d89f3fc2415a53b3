package safety

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

var suite = harness.Suite{Root: true, Tools: []string{"bash", "git", "ip", "nsenter", "ssh", "sshd"}}

func TestMain(m *testing.M) { suite.Main(m) }

// realInterval is the distance between seeds that use real programs. Only -long reaches the first.
const realInterval = 45

func TestLocal(t *testing.T) {
	for seed := 1; seed <= harness.Scale(2*len(tasks), 900); seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, seed)
			if seed%realInterval == 0 {
				h.shape, h.task = directories, realTasks[seed/realInterval%len(realTasks)]
			}
			h.play()
		})
	}
}

// history is a random sequence of runs, and of the user's changes between them.
type history struct {
	*project
	oracle
	random  *rand.Rand
	shape   shape
	task    task
	items   []string // sorted names
	sources tree     // the user's files, as the user wrote them
	undo    tree     // the previous content of the code that was edited last
	serial  int      // makes tokens and versions unique

	moves      bool // the project moves between runs
	isPortable bool // all runs with -resume have -portable
	isRecorded bool // the last run has saved its record
	isDiverged bool // a run without -portable has come after the last one that saved its record
}

func newHistory(t *testing.T, seed int) *history {
	h := &history{project: newProject(t), oracle: newOracle(), random: seeded.Rand(uint64(seed), 0), sources: tree{}}
	h.task, h.shape = tasks[seed%len(tasks)], pick(h, shapes...)
	return h
}

func pick[T any](h *history, choices ...T) T { return choices[h.random.IntN(len(choices))] }

func (h *history) oneIn(n int) bool { return h.random.IntN(n) == 0 }

// fault is what happens to a run.
type fault string

const (
	noFault     fault = ""
	failure     fault = "fail"
	kill        fault = "kill -9"
	purgeDuring fault = "purge"
	purgeAfter  fault = "purge before the fetch"
	hostCrash   fault = "crash of the host"
	killSaving  fault = "kill -9 during the saving of the record"
)

// Labels tell apart two commands with the same items and -o.
const (
	mainLabel  = "main"
	otherLabel = "other"
)

// run is one command, and what the test has observed of it.
type run struct {
	label, flags string
	fault        fault

	code          int
	events        string
	before, after tree
}

func (r *run) has(flag string) bool { return slices.Contains(strings.Fields(r.flags), flag) }

func (r *run) traced() bool { return r.has("-resume") && !r.has("-no-trace") }

func (r *run) logged(event, item string) bool { return strings.Contains(r.events, event+" "+item+"\n") }

func (h *history) play() {
	h.t.Logf("task %q on %s", h.task.name, h.shape.name)
	h.set("task.sh", h.task.script(0))
	h.set("config.sh", "config=0\n")
	h.addItem()
	h.addItem()
	if h.task.effect == ordinary && h.oneIn(2) {
		h.t.Log("run a shell loop")
		h.mustRun(h.loop(mainLabel))
		h.editCode()
	}
	h.execute(&run{label: mainLabel, flags: pick(h, "-resume", "-resume", "-resume", "-resume", ""),
		fault: pick(h, noFault, noFault, h.randomFault())})
	for range pick(h, 1, 1, 2, 3) {
		h.round()
	}
	if !h.oneIn(3) {
		h.change()
	}
	last := &run{label: mainLabel, flags: "-resume -prune"}
	if h.accepted[mainLabel] {
		last.flags += " -rerun"
	}
	h.execute(last)
	h.checkNothingStaged(last)
	if h.task.pinsOutputs() {
		h.outdatePinnedOutput()
	}
}

// outdatePinnedOutput reaches what few random changes do. New data first makes all results current, even those that were accepted.
func (h *history) outdatePinnedOutput() {
	for _, item := range h.items {
		h.writeData(item, 1)
	}
	h.accepted[mainLabel] = false
	h.execute(&run{label: mainLabel, flags: "-resume -prune"})
	pick(h, h.editCode, h.editCode, h.deleteOutput)()
	for _, flags := range []string{"-resume", "-resume -accept"} {
		h.execute(&run{label: mainLabel, flags: flags})
	}
}

// round makes changes, and runs a command.
func (h *history) round() {
	if h.oneIn(8) {
		h.editCode()
		h.execute(&run{label: mainLabel, flags: "-resume", fault: failure})
		h.undoEdit()
		return
	}
	for range 1 + h.random.IntN(2) {
		h.change()
	}
	r := &run{label: mainLabel, fault: h.randomFault(), flags: pick(h, "-resume", "-resume", "-resume", "-resume -prune",
		"-resume -prune", "-resume -accept", "-resume -rerun", "-resume -no-trace", "")}
	if r.fault == noFault && h.oneIn(5) && !h.isPortable { // a copy knows no edit of what only another command has written
		r.label = otherLabel
	}
	h.execute(r)
}

func (h *history) randomFault() fault {
	if h.host != nil {
		return pick(h, noFault, noFault, failure, purgeDuring, purgeDuring, purgeDuring, purgeAfter, hostCrash)
	}
	if h.isPortable && h.oneIn(4) {
		return killSaving
	}
	return pick(h, noFault, noFault, noFault, noFault, failure, kill)
}

func (h *history) commandLine(r *run) string {
	flags, out := r.flags, "none"
	if h.task.hasOut {
		flags, out = flags+" -o out", h.shape.out
	} else {
		flags = strings.Replace(flags, " -prune", "", 1)
	}
	if h.isPortable && r.has("-resume") {
		flags += " -portable"
	}
	if r.fault != noFault {
		flags += " -j 1" // all other tasks have either finished or not started
	}
	if r.fault == purgeAfter {
		flags += " -detach"
	}
	return fmt.Sprintf("agent run%s %s %s -- sh task.sh %s %s %s", h.viaFlag(), h.shape.selector, flags, r.label, out, h.shape.item)
}

func (h *history) loop(label string) string {
	return fmt.Sprintf(`task() { sh task.sh %s "$@"; }; %s`, label, h.shape.loop)
}

// execute runs a command with its fault, and has the oracle judge it.
func (h *history) execute(r *run) {
	if h.moves {
		h.move()
		h.resolveDivergence(r)
	}
	h.check(os.RemoveAll(h.control))
	h.write(h.control+"/events", "")
	blocks := r.fault == kill || r.fault == purgeDuring || r.fault == hostCrash
	if blocks {
		h.arm("block")
	} else if r.fault == failure {
		h.arm("fail")
	}
	r.before = h.readTree(h.dir)
	h.t.Logf("$ %s", h.commandLine(r))
	process := h.start(h.commandLine(r))
	if blocks {
		h.interrupt(r, process)
	} else if r.fault == killSaving {
		h.killSaving(r, process)
	}
	h.isRecorded = h.isPortable && r.has("-resume") && (r.fault == noFault || r.fault == failure)
	h.isDiverged = h.isPortable && !h.isRecorded && (h.isDiverged || !r.has("-resume"))
	r.code = h.wait(process)
	h.t.Logf("exit code %d\n%s", r.code, process.Log())
	if r.fault == purgeAfter && r.code == 0 {
		h.purgeAndFetch()
	}
	r.events, r.after = harness.ReadFile(h.t, h.control, "events"), h.readTree(h.dir)
	h.t.Logf("events: %q", r.events)
	h.judge(r)
	if r.fault == purgeDuring && !r.traced() {
		h.touchSources()
	}
}

// arm makes one task fail or block, before or after its work. It mostly ensures that this task has work.
func (h *history) arm(action string) {
	item, point := pick(h, h.items...), pick(h, "before", "after", "after")
	if !h.pending[item] && (action == "block" || h.task.effect != ordinary) && !h.oneIn(4) {
		h.writeData(item, 1)
	}
	h.t.Logf("the task of %s will %s %s its work", item, action, point)
	h.write(fmt.Sprintf("%s/%s-%s-%s", h.control, action, point, item), "")
	h.check(syscall.Mkfifo(h.control+"/gate", 0o600))
	h.own(h.control + "/gate")
}

// interrupt applies the fault while a task is blocked. Output is in order, so all earlier tasks have been reported by then.
func (h *history) interrupt(r *run, process *harness.Process) {
	gate, err := os.OpenFile(h.control+"/gate", os.O_RDWR, 0)
	h.check(err)
	defer gate.Close()
	harness.WaitFor(h.t, "a task blocks", func() bool { return !process.Running() || strings.Contains(process.Log(), "TASK-BLOCKED") })
	if !process.Running() {
		r.fault = noFault
		return
	}
	h.t.Log(r.fault)
	switch r.fault {
	case kill:
		process.Kill()
	case hostCrash:
		if h.oneIn(2) {
			h.purge()
		}
		h.host.crash()
	default:
		h.purge()
		_, err = gate.WriteString("\n")
		h.check(err)
	}
}
