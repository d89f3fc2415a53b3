package uptodate

import (
	"iter"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Plan is the work of a run from nothing: a list of items, divided into units of consecutive items. A unit is a single item, or a group
// that only runs as a whole.
type Plan struct {
	Items, Units int
	// Name identifies an item: its path, its URL, or its values.
	Name func(item int) string
	// Paths returns the local files that an item consists of. Those that do not exist are ignored.
	Paths func(item int) []string
	// Version returns a hash of the listed version of an item, if Objects is set.
	Version func(item int) uint64
	// IsOmitted reports whether an object that the list lacks may still exist. It may be nil.
	IsOmitted func(name string) bool
	// CheckGone returns an error unless the service confirms that an object does not exist. It may be called concurrently.
	CheckGone func(name string) error
	// Named returns the paths that the command derives from an item, as globs. It may be nil.
	Named func(item int) []string
	// IsFile reports whether an item is a file although Files is not set. It may be nil.
	IsFile func(item int) bool
	// IsLost reports whether the caller, which keeps the results itself, lacks that of an item's success, which may be held. It may be nil.
	IsLost func(item int, held bool) bool
	// Changed returns files of an item that the caller has found changed. They count only without a trace. It may be nil.
	Changed func(item int) []string
	// Columns has the names of the values of an item, if the items are rows.
	Columns []string
	// Combination returns that of an item, and Combinations has all of them. Both are nil unless a sweep multiplies the items.
	Combination  func(item int) journal.Combination
	Combinations map[journal.Combination]bool
	// WorkDir has the words, such as * and ., by which the command reads the working directory.
	WorkDir []string
	// Range returns the items of a unit.
	Range func(unit int) (first, end int)
	// Key returns what else the command line of a unit depends on, which is its {out}, and the rest after a NUL. Mostly that is "".
	Key func(unit int) string

	// OnCopies says that tasks work on copies, and that NoteReturn is called for all that they change.
	OnCopies bool
	// Remote says that tasks work in place, on other machines.
	Remote bool
	// Traced says that tasks are traced, if they can be.
	Traced bool
	// SharesOut says that other checkouts, with their own copies of the items, may write to this -o. An item that is gone may be there.
	SharesOut bool
	// Mentions reports whether the caller's result of an item spells out a former path of the working directory. It may be nil.
	Mentions func(item int) bool
	// KeepOutput is called with the name of each output of a finished item. It may be nil if tasks have no {out}.
	KeepOutput func(name string)
	// Table is the file with the rows, or "".
	Table string
	// TempDir, unless it is "", has the pieces.
	TempDir string

	Files    bool // the items are files or directories, and their names are their paths
	Objects  bool // the items are objects, and their names are their URLs
	Groups   bool // the units are groups
	Sweep    bool // the items are combinations, and {out} is named after their values
	Single   bool // the only item has no name and no files: the command runs once
	Commands bool // the items are scripts
	InOrder  bool // each task starts after the one before it has ended
	Numbered bool // the command line has the number of the unit
	// IgnoresKey says that the units are single rows whose command lines do not depend on Key after all. Signatures still have it, so
	// that they are the same in all releases.
	IgnoresKey bool
	Batches    bool // the units are single items, and a task gets any number of them

	// Cut divides items among batches, if Batches is set. together says that they were one batch, which should stay whole.
	Cut func(items []int32, together bool) [][]int32
	// BatchSize identifies the limits of a batch.
	BatchSize string
	// PieceBytes is the size at which files were cut, if the items are pieces. Their names then end with a NUL and their place.
	PieceBytes int64
}

func (p *Plan) isFile(item int) bool { return p.Files || (p.IsFile != nil && p.IsFile(item)) }

func (p *Plan) isLost(item int, s *journal.TaskRecord) bool {
	return item >= 0 && p.IsLost != nil && p.IsLost(item, s.Held)
}

// hasRows reports whether the items are values. Unlike a file or an object, one that is gone may have been corrected.
func (p *Plan) hasRows() bool { return !p.Files && !p.Objects }

func (p *Plan) hasPieces() bool { return p.PieceBytes > 0 }

// items returns the items of some units.
func (p *Plan) items(units []int32) iter.Seq[int] {
	return func(yield func(int) bool) {
		for _, unit := range units {
			first, end := p.Range(int(unit))
			for item := first; item < end; item++ {
				if !yield(item) {
					return
				}
			}
		}
	}
}

// unit returns the unit of an item.
func (p *Plan) unit(item int) int {
	if p.Units == p.Items {
		return item
	}
	return sort.Search(p.Units, func(unit int) bool {
		_, end := p.Range(unit)
		return end > item
	})
}

// signature identifies the command line of a unit.
func (p *Plan) signature(unit int) uint64 { return p.signatureWithKey(unit, p.Key(unit)) }

func (p *Plan) signatureWithKey(unit int, key string) uint64 {
	sum := xxh3.HashString(key)
	first, end := p.Range(unit)
	for item := first; item < end; item++ {
		sum = deps.Mix(sum, xxh3.HashString(p.Name(item)))
	}
	return sum
}

// hasOtherLine reports whether the command line of an item differs from that of a success.
func (p *Plan) hasOtherLine(item int, s *journal.TaskRecord) bool {
	unit := p.unit(item)
	return !p.IgnoresKey && p.signature(unit) != s.Signature &&
		(!p.Sweep || p.signatureWithKey(unit, p.Key(unit)+"\x00"+strconv.Itoa(unit)) != s.Signature) // as 0.3.0 has stored it
}

// isSameUnit reports whether the items of a success, which are all in the list, are a unit with the same command line as before.
func (p *Plan) isSameUnit(s *journal.TaskRecord, items []int) bool {
	first, end := p.Range(p.unit(items[0]))
	isWholeUnit := len(items) == end-first && slices.Min(items) == first && slices.Max(items) == end-1
	return isWholeUnit && !p.hasOtherLine(first, s)
}

func (p *Plan) namedGlobs(item int) []string {
	if p.Named == nil {
		return nil
	}
	return p.Named(item)
}

// label returns the part of an item's name that the user knows.
func (p *Plan) label(name string) string {
	if p.hasPieces() {
		name, _, _ = strings.Cut(name, "\x00")
	}
	return strings.ReplaceAll(name, "\x00", " ")
}

// statItem returns the present files of an item.
func (p *Plan) statItem(item int) stamp.Set { return p.viewItem(item, deps.View{}) }

func (p *Plan) viewItem(item int, v deps.View) stamp.Set {
	if p.Objects {
		return stamp.Versioned(p.Version(item))
	}
	return stamp.Options{Trees: p.Files, View: v}.Stat(p.Paths(item)...)
}

// isOmitted reports whether an item that the list lacks is only left out of this run, so that its outputs are still good. Those of a row
// are not, because they have its number.
func (p *Plan) isOmitted(name string) bool {
	return p.Sweep || p.SharesOut || (p.Files && !runpath.IsDeleted(name)) || (p.IsOmitted != nil && p.IsOmitted(name))
}

// lacksCombination reports whether a member belongs to a part of a sweep that this run leaves out.
func (p *Plan) lacksCombination(m *journal.Member) bool {
	c := journal.CombinationOf(m.Repeat)
	return c != 0 && !p.Combinations[c]
}

// leavesOut is isOmitted for a member.
func (p *Plan) leavesOut(m *journal.Member) bool { return p.lacksCombination(m) || p.isOmitted(m.Name) }

func (p *Plan) combination(item int32) journal.Combination {
	if p.Combination == nil {
		return 0
	}
	return p.Combination(int(item))
}

// newExistenceCheck returns a function that reports whether a file or an object may exist, whether the list has it or not.
func (p *Plan) newExistenceCheck() func(name string) bool {
	if p.Files {
		return func(name string) bool { return !runpath.IsDeleted(name) }
	}
	listed := make(map[uint64]bool, p.Items)
	for item := range p.Items {
		listed[xxh3.HashString(p.Name(item))] = true
	}
	return func(name string) bool { return listed[xxh3.HashString(name)] || p.isOmitted(name) }
}
