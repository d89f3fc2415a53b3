// Package onlycopy remembers which outputs may be the only copies of something, because their tasks have consumed an original.
//
// The marks belong to the paths, not to a command: every command that writes or prunes there obeys them. They never expire.
package onlycopy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/run/ledger"
	"github.com/sheaf-run/agent/command/statedir"
)

// stateName is the directory of the user's state that has a ledger for each -o with marks.
const stateName = "only-copies"

// Marks are those of the files below one -o. A nil value has none. Its methods must not be called concurrently.
type Marks struct {
	out  string
	warn func(string) // nil once it was called
	dir  string
	// ledgers has those of all -o by their file names, because one may be within another.
	ledgers map[string]*ledger.Ledger
	own     *ledger.Ledger
}

// Open returns the marks of an absolute directory without links, or of a URL. It returns nil if the user can have no state.
func Open(out string, warn func(string)) *Marks {
	dir, err := statedir.Subdir(stateName)
	if err != nil {
		return nil
	}
	m := &Marks{out: strings.TrimSuffix(filepath.ToSlash(out), "/"), warn: warn, dir: dir, ledgers: map[string]*ledger.Ledger{}}
	entries, _ := os.ReadDir(dir) // then the own ledger reports the error
	for _, e := range entries {
		m.addLedger(e.Name())
	}
	m.own = m.addLedger(ledgerName(m.out))
	return m
}

func ledgerName(dir string) string { return fmt.Sprintf("%016x", xxh3.HashString(dir)) }

func (m *Marks) addLedger(name string) *ledger.Ledger {
	m.ledgers[name] = ledger.New(filepath.Join(m.dir, name))
	return m.ledgers[name]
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
		if l := m.ledgers[ledgerName(path[:i])]; l != nil {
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
	m.check(m.own.Refresh()) // another command may have removed a mark
	for _, name := range names {
		m.own.Set(name, 1)
	}
	m.check(m.own.Flush())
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
