// Package removals is the evidence of what a command has removed on the host of -via. A file that is merely missing there may have been
// purged.
//
// The log is a sequence of entries, each a byte for its kind, a path relative to the working directory, and a NUL.
package removals

import (
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Variable has the path of the log for a command on the host.
const Variable = "SHEAF_VIA_REMOVALS"

// Kind says what has happened to a path. The values are stored.
type Kind byte

// The kinds.
const (
	Removed Kind = 'r' // by a task
	Pruned  Kind = 'p'
	// Displaced means that an output has taken the path of a file that had to be kept, whether or not the host still had that.
	Displaced Kind = 'd'

	complete Kind = 'c'
)

// Log records removals. A nil value drops them, and so does one that cannot be written: without evidence, no file is deleted. Its methods
// may be called concurrently.
type Log struct {
	mu       sync.Mutex
	file     *os.File
	resolver *deps.Resolver
}

// Take returns the log of this process, or nil if it has none. Tasks do not inherit it.
func Take() *Log {
	path := os.Getenv(Variable)
	if path == "" {
		return nil
	}
	_ = os.Unsetenv(Variable) // the name is valid
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil
	}
	return &Log{file: file, resolver: deps.NewResolver(userfile.RealPath("."))}
}

// Add records a path, if it is below the working directory.
func (l *Log) Add(kind Kind, path string) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if path = l.resolver.Resolve(path); filepath.IsAbs(path) || l.file == nil {
		return
	}
	if err := durable.Append(l.file, []byte(string(kind)+path+"\x00")); err != nil { // the log can no longer become complete
		_ = l.file.Close()
		l.file = nil
	}
}

// Complete records that all tasks were traced, so that the log has all that they have removed.
func (l *Log) Complete() { l.Add(complete, ".") }

// Evidence is the content of a log.
type Evidence struct {
	Paths      map[Kind][]string
	IsComplete bool
}

// Read reads a log. One that is missing has no evidence.
func Read(path string) Evidence {
	data, _ := os.ReadFile(path)
	paths := map[Kind][]string{}
	entries := strings.Split(string(data), "\x00")
	for _, entry := range entries[:len(entries)-1] { // the last is empty or incomplete
		if entry != "" {
			paths[Kind(entry[0])] = append(paths[Kind(entry[0])], entry[1:])
		}
	}
	return Evidence{Paths: paths, IsComplete: len(paths[complete]) > 0}
}
