// Package deps decides whether the result of a task is still valid, from a trace of the files that the task has used. DESIGN.md has
// the rules.
package deps

// Kind is the type of what is at a path. Traces store these numbers.
type Kind uint8

// The kinds.
const (
	Absent Kind = iota
	File
	LargeFile // more than MaxHashedBytes
	Dir
	Link
	Special // a device, a socket or a FIFO
	Unknown // it has changed before it could be stamped, so it equals nothing
)

// MaxHashedBytes is the size of the largest file that is compared by its content.
const MaxHashedBytes = 16 << 20

// Stamp is the state of a path, without following a link there. The zero value is that of a path that does not exist.
type Stamp struct {
	Kind Kind
	// Content is a hash of a file's bytes, of a link's target, or of a large file's size and modification time.
	Content uint64
	// Version is a hash of a file's inode, size and times. While it stays, so does the content. It is 0 if it is too recent to prove that.
	Version uint64
}

// Equal reports whether a task would find the same at both stamps.
func (s Stamp) Equal(other Stamp) bool {
	if s.Kind == Unknown || s.Kind != other.Kind || s.Content != other.Content {
		return false
	}
	return s.Kind != LargeFile || s.Version == other.Version
}

// Files are the present files. Relative paths begin at the working directory.
type Files interface {
	// Stamp returns the state of a path. It need not read a file that still has the Version of known.
	Stamp(path string, known Stamp) Stamp
	// Names returns the sorted names in a directory.
	Names(dir string) []string
	// LookPath returns the program that a search of PATH finds, in the form of [Access.Path], or "".
	LookPath(name string) string
}
