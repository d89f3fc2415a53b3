package statedir

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// State directories are never renamed, because the traces of pipelines contain their paths. Instead, an index gives each working directory
// an origin, which stands for it in all keys.
const (
	indexFile = "directories"
	// indexTimeout covers the other commands that are changing the index.
	indexTimeout = 10 * time.Second
	// maxIdleEntries is how many directories without state the index remembers.
	maxIdleEntries = 1000
)

// Origin is the identity of a working directory.
type Origin struct {
	Dir string // the present path, without links
	// Path stands for Dir in keys. It is Dir itself until that is renamed, and need not exist.
	Path string
	// Former has the earlier values of Dir.
	Former []string

	spelling string // Path as the shell spelled it
}

// Translate returns the path that an absolute one had at the origin, if it is in the working directory as the shell spells that.
func (o Origin) Translate(path string) string {
	cwd, _ := os.Getwd() // without it, nothing is below it
	if o.Path == o.Dir || cwd == "" || !subpath.Within(path, cwd) {
		return path
	}
	return o.spelling + path[len(cwd):]
}

// quotedPath keeps a path that is not UTF-8 intact in JSON.
type quotedPath string

func (p quotedPath) MarshalText() ([]byte, error) { return strconv.AppendQuote(nil, string(p)), nil }

func (p *quotedPath) UnmarshalText(text []byte) error {
	path, err := strconv.Unquote(string(text))
	*p = quotedPath(path)
	return err
}

// entry is a directory in the index.
type entry struct {
	Dir      quotedPath   `json:"dir"`
	Origin   quotedPath   `json:"origin"`
	Spelling quotedPath   `json:"spelling"`
	Former   []quotedPath `json:"former,omitempty"`
	Inode    uint64       `json:"inode"`
	Birth    int64        `json:"birth"` // 0 if the file system has none
}

func (e *entry) origin() Origin {
	o := Origin{Dir: string(e.Dir), Path: string(e.Origin), spelling: string(e.Spelling)}
	for _, dir := range e.Former {
		o.Former = append(o.Former, string(dir))
	}
	return o
}

// newEntry returns the working directory as its own origin.
func newEntry() (e *entry, err error) {
	cwd, err := os.Getwd()
	dir := cwd
	if err == nil {
		dir, err = filepath.EvalSymlinks(cwd)
	}
	if err == nil {
		e, err = identify(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("find the working directory: %w", err)
	}
	e.Spelling = quotedPath(cwd)
	return e, nil
}

// identify returns a directory without links as its own origin.
func identify(dir string) (*entry, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, err
	}
	birth, _ := userfile.Birth(dir)
	return &entry{Dir: quotedPath(dir), Origin: quotedPath(dir), Inode: inode.Of(info).Number, Birth: birth}, nil
}

// isCurrent reports whether an entry needs no update for the working directory.
func (e *entry) isCurrent(now *entry) bool {
	return e != nil && e.Inode == now.Inode && e.Birth == now.Birth && (e.Origin != e.Dir || e.Spelling == now.Spelling)
}

// wasRenamedTo reports whether an entry describes the working directory under a path that it no longer has. Without a birth time, an inode
// proves nothing: ext4 reuses them immediately.
func (e *entry) wasRenamedTo(now *entry) bool {
	if e.Dir == now.Dir || e.Birth == 0 || e.Birth != now.Birth || e.Inode != now.Inode {
		return false
	}
	resolved, err := filepath.EvalSymlinks(string(e.Dir))
	return errors.Is(err, fs.ErrNotExist) || resolved == string(now.Dir)
}

// index has the working directories, the last changed one last.
type index struct {
	root    string
	entries []*entry
}

func readIndex(root string) (*index, error) {
	x, path := &index{root: root}, filepath.Join(root, indexFile)
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &x.entries)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) || slices.Contains(x.entries, nil) {
		return nil, sheaf.Conflict.Errorf("cannot read the index of working directories %q", path).WithCause(err).
			WithHint("remove it, and run `agent state move` in the directories that you have renamed")
	}
	return x, nil
}

// updateIndex locks the index, and writes it unless change fails.
func updateIndex(root string, change func(*index) error) error {
	lock, err := acquire(filepath.Join(root, indexFile+lockSuffix), indexTimeout)
	if errors.Is(err, ErrLocked) {
		return sheaf.Unavailable.Errorf("another command keeps %q locked", filepath.Join(root, indexFile)).WithHint(sheaf.HintTryAgain)
	} else if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	x, err := readIndex(root)
	if err == nil {
		err = change(x)
	}
	if err != nil {
		return err
	}
	x.dropIdle()
	data, _ := json.Marshal(x.entries) // strings and numbers
	return durable.WriteFile(filepath.Join(root, indexFile), data)
}

// dropIdle forgets the oldest directories that have no state, and whose origin follows from their path or is of no more use.
func (x *index) dropIdle() {
	if len(x.entries)%maxIdleEntries != 0 || len(x.entries) <= maxIdleEntries { // it reads all descriptions
		return
	}
	states, old := x.statesByDir(), x.entries[:len(x.entries)-maxIdleEntries]
	kept := slices.DeleteFunc(slices.Clone(old), func(e *entry) bool {
		_, err := os.Stat(string(e.Dir))
		return states[string(e.Dir)] == nil && (e.Origin == e.Dir || errors.Is(err, fs.ErrNotExist))
	})
	x.entries = append(kept, x.entries[len(old):]...)
}

func (x *index) find(dir quotedPath) *entry {
	for _, e := range x.entries {
		if e.Dir == dir {
			return e
		}
	}
	return nil
}

// add adds a directory with an origin that no other has.
func (x *index) add(e *entry) {
	if slices.ContainsFunc(x.entries, func(other *entry) bool { return other.Origin == e.Origin }) { // it has moved away
		suffix := quotedPath("#" + rand.Text()[:8])
		e.Origin, e.Spelling = e.Origin+suffix, e.Spelling+suffix
	}
	x.entries = append(x.entries, e)
}

// Locate returns the origin of the working directory. If that has been renamed, it takes its state along.
func Locate() (Origin, error) {
	now, err := newEntry()
	if err != nil {
		return Origin{}, err
	}
	root, err := Subdir(".")
	if err != nil { // then there is no state either
		return now.origin(), nil //nolint:nilerr // opening one reports it
	}
	x, err := readIndex(root)
	if err != nil {
		return Origin{}, err
	}
	e := x.find(now.Dir)
	if !e.isCurrent(now) {
		err = updateIndex(root, func(x *index) error {
			e = x.locate(now)
			return nil
		})
	}
	if err != nil {
		return Origin{}, err
	}
	return e.origin(), nil
}

// FollowRenames is Locate for the directories at and above an absolute path without links. Commands that have run in those may know its
// files.
func FollowRenames(path string) error {
	root, err := Subdir(".")
	if err != nil {
		return nil //nolint:nilerr // then there is no state either
	}
	x, err := readIndex(root)
	for dir := path; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if now, statErr := identify(dir); statErr == nil && x.findRenamed(now) != nil {
			err = updateIndex(root, func(x *index) error {
				x.followRename(now)
				return nil
			})
		}
	}
	return err
}

func (x *index) findRenamed(now *entry) *entry {
	for _, e := range slices.Backward(x.entries) {
		if e.wasRenamedTo(now) {
			return e
		}
	}
	return nil
}

// followRename returns the entry that it has moved to a directory, or nil.
func (x *index) followRename(now *entry) *entry {
	e := x.findRenamed(now)
	if e == nil {
		return nil
	}
	states := x.statesByDir()
	if slices.ContainsFunc(states[string(now.Dir)], hasWork) {
		return nil
	}
	x.move(e, string(now.Dir), states)
	return e
}

// locate returns the updated entry of the working directory.
func (x *index) locate(now *entry) *entry {
	if e := x.followRename(now); e != nil {
		return e
	}
	e := x.find(now.Dir)
	if e == nil {
		x.add(now)
		return now
	}
	if e.Inode, e.Birth = now.Inode, now.Birth; e.Origin == e.Dir {
		e.Spelling = now.Spelling
	}
	return e
}
