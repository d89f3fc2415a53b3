// Package source lists and opens the files of a job's inputs.
//
// A [Source] provides the files of one input. It lists them in bytewise order of the path, so the same files always
// give the same listing. It reads outside its root only with [Config.FollowLinks]. A [Tree] combines the
// sources of a job, each at its mount, into one ordered tree. Every kind of source passes the test suite in
// data/source/sourcetest.
//
// All methods may be called concurrently. Package data/shard splits the listed files; package data/stage stages them for a task.
package source

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/sheaf-run/agent/sheaf"
)

// ErrCredentials is wrapped by errors that say that the credentials have expired or are wrong. No other request will succeed either.
var ErrCredentials = errors.New("the credentials were rejected")

// ErrChanged is returned, wrapped, by Open if a file no longer has its identity, and by [File.Check] if it changed
// while open.
var ErrChanged = errors.New(sheaf.MsgChangedSinceListing)

// BatchEntries is the maximum number of entries in one call of a listing's callback: large enough to make the cost of calls
// negligible, small enough to notice cancellation soon.
const BatchEntries = 1024

// Source provides the files of one input.
type Source interface {
	// List passes all entries in the scope to yield, in bytewise order of their path relative to the root, in batches
	// of at most [BatchEntries]. yield must not keep the slice, but may keep its strings. An error of yield ends the
	// listing and is returned. The root itself is not listed. An unreadable directory is an error; a file that
	// vanishes during the listing is left out.
	List(ctx context.Context, scope Scope, yield func([]sheaf.Entry) error) error

	// Stat returns the entry at a path relative to the root. It follows links like List. A missing path is a NotFound
	// error.
	Stat(ctx context.Context, path string) (sheaf.Entry, error)

	// Open opens the file at a path relative to the root for reading. If identity is not empty and the file has
	// another one, the error is ErrChanged.
	Open(ctx context.Context, path, identity string) (File, error)

	// Local returns the absolute local path of a file, with links resolved, if the source has local files. "" is the
	// root, if it is a directory.
	Local(path string) (host string, ok bool)

	// Close releases the source's resources. Open files stay open.
	Close() error
}

// NotLocal is embedded by sources without local files.
type NotLocal struct{}

// Local reports that there is no local path.
func (NotLocal) Local(string) (string, bool) { return "", false }

// Close does nothing. Sources that hold resources override it.
func (NotLocal) Close() error { return nil }

// CheckFile returns the error of [Source.Open] if e is not a file with the given identity, which may be empty. hint is the remedy
// for a changed file.
func CheckFile(e sheaf.Entry, identity, hint string) error {
	switch {
	case e.Kind != sheaf.EntryFile:
		return sheaf.Invalid.Errorf("open %q: it is a %s, not a file", e.Path, e.Kind).WithField("source")
	case identity != "" && identity != e.Tag:
		return sheaf.Conflict.Errorf("open %q: it was %s and is %s", e.Path, identity, e.Tag).WithCause(ErrChanged).WithHint(hint)
	}
	return nil
}

// InvalidURL returns the error for the URL of a source. problem continues the sentence that begins with the URL.
func InvalidURL(rawURL, problem, hint string) error {
	return sheaf.Invalid.Errorf("source %q %s", rawURL, problem).WithField("source").WithHint(hint)
}

// Scope limits a listing to a part of a source.
type Scope struct {
	Below string // list only entries below this directory, relative to the root; "" is the root

	// Prefix begins the names of all wanted entries of the root. A source may list the others too.
	Prefix string

	// Descend reports whether to list the content of a directory, given relative to the root; nil lists all. It is
	// called concurrently. The directory itself is always listed.
	Descend func(dir string) bool

	// Named, if set, returns the only paths that are wanted. A source that cannot list its files looks up those.
	Named func() []string

	// Needs reports whether an entry, given relative to the root, can matter as a file or as a directory; nil means that all can. A source
	// that would have to fetch another entry lists only its path, with the kind 0.
	Needs func(path string) bool

	// TakesAnyway reports whether the caller gets the files behind a link to a directory without it, so that a source which could follow it
	// lists a link. Both paths are relative to the root. nil means that it gets all below Below.
	TakesAnyway func(link, target string) bool

	// SkipClosed lists a subdirectory without content if tasks cannot enter it either. Otherwise it is an error.
	SkipClosed bool

	// Stamp reports whether an entry, given relative to the root, needs its stamp and its version; nil means that none does. A source
	// may have to read the file for it. It is called concurrently.
	Stamp func(path string) bool
}

// File is an open file of a source.
type File interface {
	io.ReadCloser
	io.ReaderAt

	// Entry returns the entry as it was when the file was opened.
	Entry() sheaf.Entry

	// Check returns ErrChanged if the file has changed since it was opened.
	Check() error

	// Host returns the underlying local file, or nil if there is none. The caller must not close it.
	Host() *os.File
}

// Config determines which files jobs may read on this machine.
type Config struct {
	Files []Root // for file:// sources

	// StagingDir is where this node may hard-link input files. The stamps of 0.10.0 depend on it.
	StagingDir string
	// Versions, unless it is nil, keeps what listings have found out for later ones.
	Versions *VersionTable
	Stamping Stamping

	// Members opens what some partitions have committed as one directory, also while their runs continue. It need not be closed.
	Members func([]Member) Source
	// Keep copies what an attempt on this node has written to the output at a job:// URL into the cache, where Members finds it.
	Keep func(ctx context.Context, rawURL string, partition int, attempt uint32, digest []byte) error

	// TaskEnv has the variables that exec tasks inherit on this node, as NAME=value. They say where a task's programs are.
	TaskEnv []string
	// InheritedPath, if it is set, is the PATH that they inherit without those. Attributes has what their own PATH may refer to.
	InheritedPath string
	Attributes    map[string]string

	// OriginalPath, if it is set, returns the path that a file had before the directory of a local pipeline was renamed. FormerDirs has
	// the earlier paths of that directory.
	OriginalPath func(path string) string
	FormerDirs   []string

	// FollowLinks has a link to a file outside its source stand for that file, if Files allows it. It is for a node without User, whose
	// jobs are the caller's own.
	FollowLinks bool
	// MayFollow, if set, restricts that. Its arguments have no links.
	MayFollow func(root, target string) bool
	// FollowDirLinks extends FollowLinks to directories.
	FollowDirLinks bool
	// Unfollowed has the absolute paths of a local pipeline's results and state. Links that lead into or above them are not followed.
	Unfollowed []string
	// LeftOut has the absolute paths of the directories with the results of a local command. The sources around them do not list them.
	LeftOut []string

	// Published reads the inputs with latest. It may be nil.
	Published Published

	// Others has the openers of all other schemes.
	Others map[string]Opener

	// User, if set, returns the user whose permissions restrict file:// sources.
	User func() (uint32, error)

	// Hidden has the paths that exec tasks cannot see.
	Hidden []string

	// PerNamespace, if set, returns the configuration for the jobs of a namespace. This one then allows nothing.
	PerNamespace func(namespace string) Config
}

// For returns the configuration for the jobs of a namespace.
func (c Config) For(namespace string) Config {
	if c.PerNamespace == nil {
		return c
	}
	return c.PerNamespace(namespace)
}

// Member is what one partition has committed to an output.
type Member struct {
	URL       string // job://, with the ID of the run
	Partition int
	Prefix    string // is put before each top-level name
	Only      string // if set, the one file or directory to take
	// IfEmpty, if set, is the error of a listing in which this member has no file.
	IfEmpty error
}

// Published reads results that jobs have published.
type Published interface {
	// Open opens the result of an input with latest.
	Open(in sheaf.Input) (Source, error)
	// Resolve returns the value of [sheaf.Input.Result] for such an input.
	Resolve(ctx context.Context, in sheaf.Input) (string, error)
}

// Opener opens the source at a URL of one scheme.
type Opener func(rawURL string) (Source, error)

// Root is a directory that jobs may read, with all files below it.
type Root struct {
	Path string // absolute; "/" allows any
	// Shared says that other nodes have the same files there.
	Shared bool
	// Except are paths that the root does not offer, unless it is itself within them.
	Except []string
}
