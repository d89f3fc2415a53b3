package statedir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/ledger"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

const (
	// MarksDir is the directory of the user's state that has a ledger for each -o with only copies.
	MarksDir = "only-copies"
	// MarksPathSuffix follows the name of such a ledger in that of the file with the path of its -o.
	MarksPathSuffix = ".path"
	// maxFormerDirs is how many paths of a directory the index remembers.
	maxFormerDirs = 16
)

// MarksName returns the name of the ledger of an -o, which has slashes.
func MarksName(out string) string { return fmt.Sprintf("%016x", xxh3.HashString(out)) }

// Move gives the state of a former directory, and of those below it, to the working directory.
func Move(former string) error {
	now, err := newEntry()
	if err != nil {
		return err
	}
	root, err := Subdir(".")
	if err != nil {
		return err
	}
	from, to := deps.NewResolver(string(now.Dir)).ResolveDir(former), string(now.Dir)
	if from == "." { // it may be a link that the user has left behind
		from = deps.NewResolver(to).Resolve(former)
	}
	if !filepath.IsAbs(from) {
		from = filepath.Join(to, from)
	}
	if from == to {
		return sheaf.Invalid.Errorf("%q is the working directory", former).WithHint("run this in the new directory, and name the old one")
	}
	return updateIndex(root, func(x *index) error { return x.moveTree(from, to) })
}

func (x *index) moveTree(from, to string) error {
	states := x.statesByDir()
	isKnown := x.find(quotedPath(from)) != nil
	if !isKnown { // earlier releases have not noted their directories
		x.add(&entry{Dir: quotedPath(from), Origin: quotedPath(from), Spelling: quotedPath(from)})
	}
	moving := slices.DeleteFunc(slices.Clone(x.entries), func(e *entry) bool {
		isThere := subpath.Within(string(e.Dir), to) && subpath.Within(to, from)
		return !subpath.Within(string(e.Dir), from) || isThere
	})
	if !isKnown && states[""] == nil && len(moving) == 1 {
		return sheaf.NotFound.Errorf("no state belongs to %q", from).WithHint("see `agent state list`")
	}
	for _, e := range moving {
		if err := checkMove(states[string(e.Dir)], states[to+string(e.Dir[len(from):])]); err != nil {
			return err
		}
	}
	if err := carryMarks(filepath.Join(x.root, MarksDir), from, to); err != nil {
		return fmt.Errorf("move the marks of only copies: %w", err)
	}
	for _, e := range moving {
		x.move(e, to+string(e.Dir[len(from):]), states)
	}
	return nil
}

// checkMove returns an error if a state that moves is in use, or if it would hide the finished work of others.
func checkMove(moving, hidden []string) error {
	for _, path := range moving {
		lock, err := acquire(path+lockSuffix, 0)
		if err != nil {
			return sheaf.Conflict.Errorf("cannot move state %s: its command is running", filepath.Base(path)).
				WithHint("wait for it to end, or stop it")
		}
		_ = lock.Close() // nothing was written
	}
	var commands []string
	for _, path := range hidden {
		if hasWork(path) {
			commands = append(commands, "agent state remove "+filepath.Base(path))
		}
	}
	if len(commands) > 0 {
		return sheaf.Conflict.New("commands have already run in the new directory").
			WithHint("to forget those runs first: " + strings.Join(commands, "; "))
	}
	return nil
}

// hasWork reports whether a state is more than that of a plain run.
func hasWork(path string) bool { return readDescription(path).IsLasting || hasChangedItems(path) }

// statesByDir returns the paths of the states by their working directories. Those of earlier releases have "".
func (x *index) statesByDir() map[string][]string {
	states, runs := map[string][]string{}, filepath.Join(x.root, runsDir)
	for _, lock := range listLocks(runs) {
		path := filepath.Join(runs, strings.TrimSuffix(lock.Name(), lockSuffix))
		if d := readDescription(path); len(d.Dir) > 0 || d.IsLasting || hasChangedItems(path) {
			states[string(d.Dir)] = append(states[string(d.Dir)], path)
		}
	}
	return states
}

// move gives an entry another directory. It can be repeated if the index is not written.
func (x *index) move(e *entry, dir string, states map[string][]string) {
	former := e.Dir
	x.entries = append(slices.DeleteFunc(x.entries, func(other *entry) bool { return other == e || other.Dir == quotedPath(dir) }), e)
	e.Former = slices.DeleteFunc(append(e.Former, former), func(path quotedPath) bool { return path == quotedPath(dir) })
	e.Dir, e.Former = quotedPath(dir), e.Former[max(0, len(e.Former)-maxFormerDirs):]
	for _, path := range states[string(former)] {
		d := readDescription(path)
		d.Dir = []byte(dir)
		d.write(path)
	}
}

// carryMarks copies the marks of the outputs that have moved with a directory, or with the parent whose name has changed. A needless mark
// only keeps a file.
func carryMarks(marksDir, from, to string) (err error) {
	for filepath.Base(from) == filepath.Base(to) && from != filepath.Dir(from) {
		from, to = filepath.Dir(from), filepath.Dir(to)
	}
	from, to = strings.TrimSuffix(filepath.ToSlash(from), "/"), strings.TrimSuffix(filepath.ToSlash(to), "/")
	files, _ := os.ReadDir(marksDir) // most users have none
	for _, f := range files {
		name, isPath := strings.CutSuffix(f.Name(), MarksPathSuffix)
		if !isPath {
			continue
		}
		out, readErr := os.ReadFile(filepath.Join(marksDir, f.Name()))
		if err = errors.Join(err, readErr); !subpath.Within(string(out), from) {
			continue
		}
		moved := to + string(out[len(from):])
		if _, statErr := os.Stat(moved); statErr != nil {
			continue
		}
		path := filepath.Join(marksDir, MarksName(moved))
		marks := ledger.New(path)
		err = errors.Join(err, os.WriteFile(path+MarksPathSuffix, []byte(moved), 0o600),
			marks.Merge(ledger.New(filepath.Join(marksDir, name))), marks.Flush())
	}
	return err
}
