package sheaf

import "strconv"

// EntryKind is the type of a listed entry.
type EntryKind uint8

// The kinds. A listing follows links: a link to a file inside its source is an EntryFile with the size and identity of
// the target.
const (
	EntryFile     EntryKind = iota + 1
	EntryDir                // its contents follow, if requested
	EntryDirLink            // a link to a directory inside the source; not followed
	EntryEscape             // a link to a target outside the source
	EntryDangling           // a broken or circular link
	EntryFIFO
	EntrySocket
	EntryDevice
)

var entryKindNames = [...]string{"", "file", "directory", "link to a directory", "link out of the source", "dangling link", "FIFO",
	"socket", "device"}

// String returns the kind in words.
func (k EntryKind) String() string {
	if int(k) < len(entryKindNames) {
		return entryKindNames[k]
	}
	return "unknown"
}

// Entry is an entry of a listing. Listings are in bytewise order of Path.
type Entry struct {
	Path  string // bytes, "/"-separated; the lister decides what it is relative to
	Input int32  // index in Job.Inputs; -1 for a directory above several inputs
	Kind  EntryKind
	// MayBeDir means that an EntryEscape is not known to lead to a file.
	MayBeDir bool
	Exec     bool // an executable file, if the source fetches its files and knows
	// Archived marks a file in an archive storage class. It can be read only while a restored copy exists.
	Archived bool
	Size     int64  // bytes; files only
	MTime    int64  // modification time of a file in ns since 1970; 0 if unknown. Without a Tag it is part of the identity
	Link     string // of a link to a directory: its target in a source that holds the whole tree; "." is the root
	Tag      string // "sha256:…" or "etag:…", if the source has one for the file
	Stamp    uint64 // distinguishes files with the same identity, for reuse and triggers; 0 if the listing has none
	Version  uint64 // names the content and the executable bit of a local file, whatever its time; likewise
}

// Identity returns the identity of the file's content, as in [Atom].
func (e *Entry) Identity() string {
	if e.Tag != "" {
		return e.Tag
	}
	return StatIdentity(e.Size, e.MTime)
}

// StatIdentity returns the identity "stat:<size>:<mtime>" of a file. size is in bytes, mtime in ns since 1970.
func StatIdentity(size, mtime int64) string {
	var b [48]byte
	return string(strconv.AppendInt(append(strconv.AppendInt(append(b[:0], "stat:"...), size, 10), ':'), mtime, 10))
}

// EscapeHint is the remedy for an EntryEscape. Even a node that follows links out of a source has one for a secret, also below a linked
// directory.
const EscapeHint = "no link brings in a secret such as .env, even with its directory: put the file itself there, or widen the source"
