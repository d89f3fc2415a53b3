package mirror

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/netfs"
)

// ErrInUse means that a file of the user has changed since it was listed, or is open for writing.
var ErrInUse = errors.New("the file is in use")

// Delivery replaces and removes the user's files.
type Delivery struct {
	tree *Tree
	dirs map[string]*deliver.Dir // by KeepIn
}

// Replacement replaces or removes a version of a file.
type Replacement struct {
	Path     string
	Expected Stat
	Arrival  *Arrival // nil for a removal
	Keep     deliver.Reason
	KeepIn   string // the directory above Path for what is kept, with a slash at the end; "" is the top
}

// NewDelivery returns the delivery to the tree of the user's side.
func NewDelivery(tree *Tree) *Delivery { return &Delivery{tree: tree, dirs: map[string]*deliver.Dir{}} }

func (d *Delivery) dir(keepIn string) *deliver.Dir {
	if d.dirs[keepIn] == nil {
		d.dirs[keepIn] = deliver.New(deliver.Host, d.tree.name(keepIn))
	}
	return d.dirs[keepIn]
}

// Apply makes the replacements of a file and its journals, or none of them. Their files stay staged after ErrInUse.
func (d *Delivery) Apply(group ...Replacement) error {
	keepIn := ""
	if i := slices.IndexFunc(group, func(r Replacement) bool { return r.KeepIn != "" }); i >= 0 {
		keepIn = group[i].KeepIn
	}
	var changes []deliver.Change
	for _, r := range group {
		seen, err := d.find(r)
		if err != nil {
			return err
		}
		c := deliver.Change{Name: strings.TrimPrefix(r.Path, keepIn), Seen: seen, Keep: r.Keep}
		if r.Arrival != nil {
			c.Staged = r.Arrival.staged
		} else if first := group[0].Arrival; first != nil && d.dir(keepIn).IsDatabase(first.staged) { // that has taken in the journal
			c.Keep = ""
		}
		changes = append(changes, c)
	}
	err := d.dir(keepIn).Check(changes...)
	if _, isConflict := errors.AsType[*deliver.ConflictError](err); isConflict {
		return ErrInUse
	} else if err == nil {
		err = d.dir(keepIn).Apply(changes...)
	}
	for _, r := range group {
		if err == nil && r.Arrival != nil {
			d.tree.noteRename(r.Path, r.Arrival)
		}
	}
	return failure(group[0].Path, err)
}

// find returns the expected version of a file, or nil if that is absent.
func (d *Delivery) find(r Replacement) (fs.FileInfo, error) {
	if r.Expected.Kind == Dir {
		return nil, failure(r.Path, d.tree.clear(r.Path, r.Expected, Absent))
	}
	name := d.tree.name(r.Path)
	info, err := netfs.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var stat Stat
	if err == nil {
		stat, err = statOf(name, info)
	}
	switch {
	case err != nil:
		return nil, failure(r.Path, err)
	case stat == r.Expected, isAlike(stat, r.Expected): // replacing one hard link changes the mark of the others
		return info, nil
	case r.Expected.Kind == Absent:
		return nil, failure(r.Path, errOccupied)
	}
	return nil, ErrInUse
}

// Save keeps the host's version of a path that the user has changed too, and returns that version. A file is read from a stream.
func (d *Delivery) Save(p string, source Stat, s *Stream) (Stat, error) {
	to, err := "", errInvalidName
	if isValid(p) {
		to, err = d.dir("").Reserve(p, deliver.Conflict)
	}
	if err != nil && source.Kind == File {
		return source, cmp.Or(s.Skip(), failure(p, err))
	} else if err != nil {
		return source, failure(p, err)
	}
	kept, name := NewTree(filepath.Dir(to), nil), filepath.Base(to)
	if source.Kind != File {
		_, err = kept.Create(name, source, Stat{})
	} else if a, fetchErr := kept.Fetch(s, name, Stat{}); fetchErr == nil {
		source, err = a.Source, d.moveTo(to, p, &a)
	} else {
		err = fetchErr
	}
	if failed, ok := errors.AsType[*PathError](err); ok {
		failed.Path = p
	}
	return source, err
}

// SaveArrival is Save after ErrInUse.
func (d *Delivery) SaveArrival(p string, a *Arrival) error {
	to, err := d.dir("").Reserve(p, deliver.Conflict)
	if err != nil {
		return failure(p, err)
	}
	return d.moveTo(to, p, a)
}

func (d *Delivery) moveTo(kept, p string, a *Arrival) error {
	return failure(p, cmp.Or(deliver.KeepPrivate(deliver.Host, d.tree.name(p), a.staged), deliver.Move(a.staged, kept)))
}

// SavedIn names the directories that Save has used.
func (d *Delivery) SavedIn() string { return strings.Join(d.dir("").Places(deliver.Conflict), " and ") }

// Report returns the warnings about the user's files that have moved aside.
func (d *Delivery) Report() (warnings []string) {
	for _, keepIn := range slices.Sorted(maps.Keys(d.dirs)) {
		warnings = append(warnings, d.dirs[keepIn].Report()...)
	}
	return warnings
}
