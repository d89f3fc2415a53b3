package safety

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestMoves plays the histories of TestLocal in a project that is renamed between runs. With -portable it is also copied and cloned.
func TestMoves(t *testing.T) {
	for seed := 1; seed <= harness.Scale(2*len(tasks), 900); seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, seed)
			h.moves, h.isPortable = true, h.random.IntN(4) > 0
			h.play()
		})
	}
}

// move gives the project another path. The manual asks for a run that has saved its record before a copy.
func (h *history) move() {
	h.serial++
	name := fmt.Sprint("work", h.serial)
	moves := []func(string){h.rename, func(string) {}}
	if h.isRecorded {
		moves = append(moves, h.copy, h.clone, h.handOver)
	}
	pick(h, moves...)(name)
}

func (h *history) enter(home, name string) {
	h.dir = filepath.Join(home, name)
	h.t.Logf("continue in %s as user %d", h.dir, h.user)
}

func (h *history) rename(name string) {
	h.check(os.Rename(h.dir, filepath.Join(filepath.Dir(h.dir), name)))
	h.enter(filepath.Dir(h.dir), name)
}

func (h *history) copy(name string) {
	h.mustRun("cp " + pick(h, "-r", "-a") + " . ../" + name)
	h.enter(filepath.Dir(h.dir), name)
}

// clone commits all files, also those that were set aside. Git drops empty directories, which are items.
func (h *history) clone(name string) {
	h.mustRun(fmt.Sprintf(`export GIT_DIR=../%s.git GIT_WORK_TREE=.; git init -q; git add -Af
		git -c user.name=a -c user.email=a@example.com commit -qm a; unset GIT_DIR GIT_WORK_TREE
		git clone -q ../%[1]s.git ../%[1]s; rm -rf ../%[1]s/.git; for d in in/*/; do mkdir -p ../%[1]s/$d; done`, name))
	h.enter(filepath.Dir(h.dir), name)
}

// handOver copies the project to the empty home of another user, who has another umask.
func (h *history) handOver(name string) {
	home := filepath.Join(h.root, "home-"+name)
	h.mustRun(fmt.Sprintf("umask 027; mkdir %s; cp -r . %[1]s/%s", home, name))
	h.user--
	h.check(filepath.WalkDir(h.root, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			h.own(path)
		}
		return err
	}))
	h.enter(home, name)
}

// resolveDivergence precedes a run. If a run without -portable has edited items in a new place, the state file lacks their pins. The
// command then rejects the record, and the user removes it, as the error says.
func (h *history) resolveDivergence(r *run) {
	if !h.isDiverged || !r.has("-resume") || h.task.effect != edits {
		return
	}
	probe := h.start(h.commandLine(&run{label: r.label, flags: r.flags + " -dry-run"}))
	code := h.wait(probe)
	if record := rejectedRecord.FindStringSubmatch(probe.Log()); code == exitInvalid && record != nil {
		h.t.Logf("remove %s after: %s", record[1], probe.Log())
		h.check(os.Remove(h.path(record[1])))
	} else if code != 0 {
		h.t.Fatalf("-dry-run: got exit code %d, want 0\n%s", code, probe.Log())
	}
}

var rejectedRecord = regexp.MustCompile(`cannot use the state file "(.*)": it lacks the task that has changed`)

// killSaving kills a command as soon as it begins to write its record, if it does.
func (h *history) killSaving(r *run, process *harness.Process) {
	dir := h.dir
	if h.task.hasOut {
		dir += "/out"
	}
	for process.Running() {
		if parts, _ := filepath.Glob(dir + "/.sheaf-state/.sheaf-new-*"); parts != nil {
			h.t.Log(r.fault)
			process.Kill()
			return
		}
	}
	r.fault = noFault
}
