// Package deps decides whether the result of a task is still valid, from a trace of the files that the task has used. DESIGN.md has
// the rules.
package deps

// Kind is the type of what is at a path. Traces store these numbers.
type Kind uint8

// The kinds.
const (
	Absent Kind = iota
	File
	LargeFile // an output of more than MaxHashedBytes; in 0.4.0, also an input
	Dir
	Link
	Special    // a device, a socket or a FIFO
	Unknown    // it has changed before it could be stamped, so it equals nothing
	KeyedFile  // an input that the tracer has not read, because of its size or -by-time
	UnreadFile // one of which only the attributes were taken
)

// IsFile reports whether the kind is that of a regular file.
func (k Kind) IsFile() bool {
	return k == File || k == LargeFile || k == KeyedFile || k == UnreadFile
}

const (
	// MaxHashedBytes is the size of the largest new file for whose digest a command waits.
	MaxHashedBytes = 16 << 20
	// MaxProbedBytes is that size for a file that no task has opened. Reading one may recall it from tape or from a bucket.
	MaxProbedBytes = 1 << 20
)

// Mode has the permissions of an input. Traces store these bits. The zero value equals any other.
type Mode uint8

// The bits of a Mode.
const (
	hasMode    Mode = 1 << iota
	executable      // a file has such a bit, or the user may enter a directory
	readable        // by the user
)

// Stamp is the state of a path, without following a link there. The zero value is that of a path that does not exist.
type Stamp struct {
	Kind Kind
	Mode Mode
	// Content is a hash of a link's target, or of a File's bytes. For other files it covers size and modification time.
	Content uint64
	// Version is the key of a file, or that of its recorded attributes. It is 0 if the file had not settled.
	Version uint64
}

// Equal reports whether a task would find the same at both stamps.
func (s Stamp) Equal(other Stamp) bool {
	if s.Kind == Unknown || s.Kind != other.Kind || s.Content != other.Content && s.Kind != KeyedFile { // 0.10.0 has stored samples there
		return false
	}
	if s.Mode != 0 && other.Mode != 0 && s.Mode != other.Mode {
		return false
	}
	return s.Kind != LargeFile && s.Kind != KeyedFile || s.Version == other.Version && s.Version != 0
}

// Files are the present files. Relative paths begin at the working directory.
type Files interface {
	// Stamp returns the state of a path, by the method that has made known. It need not read a file that still has that Version.
	Stamp(path string, known Stamp) Stamp
	// Listing returns the sorted names in a directory, as [Name] makes them.
	Listing(dir string) []Access
	// LookPath returns the program that a search of PATH finds, in the form of [Access.Path], or "".
	LookPath(name string) string
}
