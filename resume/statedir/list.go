package statedir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// State is a directory as `agent state list` shows it.
type State struct {
	ID        string    `json:"id"`
	Dir       string    `json:"dir"`
	Command   string    `json:"command"`
	Out       string    `json:"out"`
	Bytes     int64     `json:"bytes"`
	Used      time.Time `json:"used"`
	IsLasting bool      `json:"lasting"`

	path  string
	store string // the name of its Python store, or ""
}

// listLocks returns the lock files of the directories in runs, the last used first.
func listLocks(runs string) (locks []fs.FileInfo) {
	entries, _ := os.ReadDir(runs) // it is missing until the first command
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), lockSuffix) {
			continue
		}
		if info, err := e.Info(); err == nil {
			locks = append(locks, info)
		}
	}
	slices.SortFunc(locks, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	return locks
}

func list(runs string) (states []State) {
	for _, lock := range listLocks(runs) {
		id := strings.TrimSuffix(lock.Name(), lockSuffix)
		path := filepath.Join(runs, id)
		d := readDescription(path)
		states = append(states, State{ID: id, Dir: string(d.Dir), Command: d.Command, Out: d.Out, Used: lock.ModTime(),
			Bytes: userfile.TreeSize(path) + userfile.TreeSize(d.pythonStore(path)), IsLasting: d.IsLasting,
			path: path, store: d.PythonStore})
	}
	return append(states, listUnclaimed(runs, states)...)
}

// listUnclaimed returns the Python stores that no state names, because an earlier release has used them last.
func listUnclaimed(runs string, states []State) (stores []State) {
	claimed := map[string]bool{}
	for _, s := range states {
		claimed[s.store] = true
	}
	entries, _ := os.ReadDir(pythonDir(runs)) // most users have none
	for _, e := range entries {
		if info, err := e.Info(); err == nil && !claimed[e.Name()] && sheaf.JournalOf(e.Name()) == "" {
			stores = append(stores, State{ID: e.Name(), Command: "(results of a Python function)", Bytes: info.Size(), Used: info.ModTime(),
				IsLasting: true, path: filepath.Join(pythonDir(runs), e.Name())})
		}
	}
	return stores
}

// List returns the states of the user's commands, the last used first.
func List() (states []State) {
	for _, root := range OwnRoots() {
		states = append(states, list(filepath.Join(root, runsDir))...)
	}
	return slices.DeleteFunc(states, func(s State) bool { return isTemporary(s.ID) || s.Bytes == 0 })
}

// Remove removes the state whose ID begins with a prefix.
func Remove(prefix string) error {
	found := slices.DeleteFunc(List(), func(s State) bool { return !strings.HasPrefix(s.ID, prefix) })
	switch {
	case len(found) == 0:
		return sheaf.NotFound.Errorf("no state has the ID %q", prefix).WithHint("see `agent state list`")
	case len(found) > 1:
		return sheaf.Invalid.Errorf("%d states have an ID that begins with %q", len(found), prefix).WithHint("write the whole ID")
	}
	err := remove(found[0].path)
	if errors.Is(err, ErrLocked) {
		return sheaf.Conflict.Errorf("cannot remove state %s: its command is running", found[0].ID).
			WithHint("wait for it to end, or stop it")
	}
	for _, root := range OwnRoots() {
		_ = os.Remove(filepath.Join(root, runsDir, prunedFile)) // so that the next command measures again
	}
	return err
}

// Commands returns the descriptions of the states of `agent run -- COMMAND` by their paths.
func Commands() map[string]Description {
	commands := map[string]Description{}
	for _, root := range OwnRoots() {
		runs := filepath.Join(root, runsDir)
		for _, lock := range listLocks(runs) {
			path := filepath.Join(runs, strings.TrimSuffix(lock.Name(), lockSuffix))
			if _, err := os.Stat(filepath.Join(path, journal.FileName)); err != nil {
				continue
			}
			if d := readDescription(path); len(d.Dir) > 0 && d.PythonStore == "" {
				commands[path] = d
			}
		}
	}
	return commands
}
