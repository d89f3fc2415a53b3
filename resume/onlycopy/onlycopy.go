// Package onlycopy remembers which outputs may be the only copies of something, because their tasks have consumed an original.
//
// The marks belong to the paths, not to a command: every command that writes or prunes there obeys them. They never expire. They are in the
// user's state, and also in a directory that has the records of -portable.
package onlycopy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/resume/ledger"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Marks are those of the files below one -o. A nil value has none. Its methods must not be called concurrently.
type Marks struct {
	out  string
	warn func(string) // nil once it was called
	dir  string

	private map[string]bool // the names of the ledgers in dir
	// ledgers has those of each directory that was an -o, because one may be within another.
	ledgers map[string][]*ledger.Ledger
}

// Open returns the marks of an absolute directory without links, or of a URL. It returns nil if the user can have no state.
func Open(out string, warn func(string)) *Marks {
	dir, err := statedir.Subdir(statedir.MarksDir)
	if err != nil {
		return nil
	}
	m := &Marks{out: strings.TrimSuffix(filepath.ToSlash(out), "/"), warn: warn, dir: dir, ledgers: map[string][]*ledger.Ledger{}}
	m.private = map[string]bool{statedir.MarksName(m.out): true}
	entries, _ := os.ReadDir(dir) // then the own ledger reports the error
	for _, e := range entries {
		m.private[e.Name()] = true
	}
	return m
}

// find returns the ledgers of a directory: by its path, by its identity, which follows a rename, and last the one that is in it.
func (m *Marks) find(dir string) []*ledger.Ledger {
	list, known := m.ledgers[dir]
	if known {
		return list
	}
	if name := statedir.MarksName(dir); m.private[name] {
		list = append(list, ledger.NewShared(filepath.Join(m.dir, name)))
	}
	info, err := os.Stat(dir)
	if err != nil && filepath.IsAbs(dir) { // a commit may create it
		return list
	}
	if birth, _ := userfile.Birth(dir); err == nil && birth != 0 {
		if name := fmt.Sprintf("inode-%d-%d", inode.Of(info).Number, birth); m.private[name] || dir == m.out {
			list = append(list, ledger.NewShared(filepath.Join(m.dir, name)))
		}
	}
	if info, err := os.Lstat(dir + "/" + workdir.StateDir); err == nil && info.IsDir() {
		shared := ledger.NewShared(dir + "/" + workdir.StateDir + "/" + statedir.MarksDir)
		shared.Mode, list = 0o666, append(list, shared)
	}
	if len(m.ledgers) == maxCachedDirs {
		clear(m.ledgers)
	}
	m.ledgers[dir] = list
	return list
}

// maxCachedDirs bounds the memory for a run in which each task has a directory of its own.
const maxCachedDirs = 1 << 16

// Share copies the user's marks of -o to its directory of records.
func (m *Marks) Share() error {
	if m == nil {
		return nil
	}
	delete(m.ledgers, m.out)
	list := m.find(m.out)
	shared := list[len(list)-1]
	if shared.Mode == 0 { // -o is a bucket
		return nil
	}
	for _, private := range list[:len(list)-1] {
		if err := shared.Merge(private); err != nil {
			return err
		}
	}
	return shared.Flush()
}

// visit calls f with each ledger that may have an output, and with the output's name in it.
func (m *Marks) visit(name string, f func(l *ledger.Ledger, name string)) {
	if m == nil {
		return
	}
	path := m.out + "/" + name
	for i := range len(path) {
		if path[i] != '/' {
			continue
		}
		for _, l := range m.find(path[:i]) {
			f(l, path[i+1:])
		}
	}
}

// Has reports whether an output is marked, even by a command that is running. If the marks cannot be read, all outputs are.
func (m *Marks) Has(name string) (marked bool) {
	m.visit(name, func(l *ledger.Ledger, name string) {
		err := l.Refresh()
		m.check(err)
		marked = marked || err != nil || l.Get(name) != 0
	})
	return marked
}

// Add marks outputs.
func (m *Marks) Add(names ...string) {
	if m == nil || len(names) == 0 {
		return
	}
	if name := statedir.MarksName(m.out) + statedir.MarksPathSuffix; !m.private[name] {
		m.private[name] = true
		m.check(os.WriteFile(filepath.Join(m.dir, name), []byte(m.out), 0o600))
	}
	for _, l := range m.find(m.out) {
		m.check(l.Refresh()) // another command may have removed a mark
		for _, name := range names {
			l.Set(name, 1)
		}
		m.check(l.Flush())
	}
}

// Remove removes the mark of a path that no longer has the marked file.
func (m *Marks) Remove(name string) {
	m.visit(name, func(l *ledger.Ledger, name string) {
		l.Set(name, 0)
		m.check(l.Flush())
	})
}

func (m *Marks) check(err error) {
	if err != nil && m.warn != nil {
		m.warn(fmt.Sprintf("cannot record which outputs may be only copies: %v\ncopy them elsewhere before the next run with this -o", err))
		m.warn = nil
	}
}
