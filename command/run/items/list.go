// Package items lists what `agent run` runs a command on: files, groups of files, lines, rows, or the combinations of a sweep. It
// names each item's output and divides the items among partitions.
package items

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
)

// Kind is the kind of the values in a list.
type Kind int

// The kinds of lists.
const (
	None    Kind = iota // one item without a value: the command runs once
	Files               // paths of files or directories on this machine
	Lines               // lines of stdin
	Rows                // rows of a table
	Sweep               // combinations of parameters
	Pieces              // parts of files on this machine, or of stdin
	Objects             // URLs of the objects in buckets, which this process has listed
	Staged              // the job's own split finds the items, so the list is empty: URLs
)

// Options describe where the items come from. At most one of Args, Stdin and Rows may be set. Sweep multiplies Args or Rows.
type Options struct {
	Args  []string  // globs, paths and URLs
	Stdin io.Reader // a value on each line
	Null  bool      // the values of Stdin end with NUL bytes
	Rows  *rows.Table
	Sweep []sheaf.Parameter

	BatchSize int   // -n
	MaxBytes  int64 // -max-bytes: of the files of a batch, or of its values if they are not files
	GroupBy   string
	Uneven    bool
	Amend     AmendFunc // optional

	OutDir    string       // -o, or the directory that stands for it
	OutBucket *s3.Location // nil unless -o is a bucket
	// ListsObjects makes a list of Objects of the URLs that allow it. OnListed, if set, gets their number from time to time.
	ListsObjects bool
	OnListed     func(count int)

	// Spent reports whether a path that Amend has added belongs to a task that deleted all its items. It may be nil.
	Spent    func(path string) bool
	Streams  []io.Writer // stdout and stderr; files that they are redirected to are not items
	DoneFile string      // the file of -done, which is no item either
}

// List holds the items of a run. An item has one member, or several if it is a group. A member has a value in each column.
type List struct {
	Kind     Kind
	Columns  []string // of rows and sweeps; files and lines have one column, "1"
	Warnings []string
	Notes    []string
	// Unreadable has the directories that may have further matches of a glob.
	Unreadable []string

	// Inputs have the files of URLs, and Split finds those of a Staged list.
	Inputs []sheaf.Input
	Split  *sheaf.Split

	options Options
	arena   arena
	numbers rows.Numbering // the row numbers of a table
	values  []string       // the values of all members, one member after the other
	sizes   []int64        // the size of each member's file; set only with -max-bytes
	skips   []uint16       // for each file of a glob, the length of the glob's fixed prefix; else listedPath
	base    string         // common directory of the listed paths, absolute
	workDir string         // absolute
	inOut   map[string]int // members that are stored below -o, by their path there

	objects  []Object          // by member
	sidecars map[string]string // by the URL of an object: another with its stem that the glob does not match
	prefixes []string          // the URLs below which the list has all objects; see IsOmitted

	piped  bool // the values are in the order of stdin
	pieces []pieceItem

	factor, sweep *List // of which this list is the product, or nil

	keys     []string // the key of each group or numbered batch
	starts   []int32  // the first member of each of them, followed by the number of members
	numbered bool     // the items are batches
	ownOut   bool     // each batch has its own path below -o
}

// Read lists the items.
func Read(ctx context.Context, o Options) (*List, error) {
	if len(o.Sweep) > 0 && (len(o.Args) > 0 || o.Rows != nil) {
		return readProduct(ctx, o)
	}
	if err := o.check(); err != nil {
		return nil, err
	}
	l := &List{options: o, Columns: []string{"1"}}
	var err error
	switch {
	case o.ListsObjects && len(o.Args) > 0 && !slices.ContainsFunc(o.Args, func(arg string) bool { return WhyUnlisted(arg) != "" }):
		err = l.readObjects(ctx)
	case slices.ContainsFunc(o.Args, isURL):
		return l, l.setURLs()
	case len(o.Args) > 0:
		err = l.readArgs(ctx)
	case o.Rows != nil:
		l.Kind, l.Columns = Rows, o.Rows.Rows.Columns
		l.numbers = o.Rows.Numbers
		for row := range o.Rows.Rows.All() {
			l.addRow(row)
		}
	case len(o.Sweep) > 0:
		err = l.readSweep()
	case o.Stdin != nil:
		err = l.readLines(ctx)
	default:
		l.Columns = nil
	}
	if err == nil && o.GroupBy != "" {
		err = l.group(ctx)
	}
	return l, err
}

func (o *Options) check() error {
	var given []string
	if o.Rows != nil {
		given = append(given, "-rows")
	}
	if len(o.Sweep) > 0 {
		given = append(given, "-sweep")
	}
	if len(o.Args) > 0 {
		given = append(given, "files")
	}
	if o.Stdin != nil {
		given = append(given, "stdin")
	}
	batched := o.BatchSize != 0 || o.MaxBytes != 0
	switch {
	case len(given) > 1:
		return sheaf.Invalid.Errorf("%s cannot be combined: each of them lists the items", strings.Join(given, " and ")).
			WithHint("keep one, or write every combination into a table for -rows")
	case o.BatchSize < 0 || o.MaxBytes < 0:
		return sheaf.Invalid.New("-n and -max-bytes cannot be negative")
	case len(given) == 0 && (batched || o.GroupBy != ""):
		return sheaf.Invalid.New("-n, -max-bytes and -group-by need items").
			WithHint("name files before --, or pipe a list into the command")
	case o.GroupBy != "" && (o.BatchSize > 1 || o.MaxBytes != 0):
		return sheaf.Invalid.New("-group-by cannot be combined with -n and -max-bytes: each group is one task")
	case o.GroupBy != "" && (o.Rows != nil || len(o.Sweep) > 0):
		return sheaf.Invalid.New("-group-by cannot be combined with -rows and -sweep: it groups files or lines")
	case o.Uneven && o.GroupBy == "":
		return sheaf.Invalid.New("-uneven needs -group-by")
	}
	return nil
}

func (l *List) warnf(format string, args ...any) {
	l.Warnings = append(l.Warnings, fmt.Sprintf(format, args...))
}

func (l *List) readSweep() error {
	sweep, err := shard.NewSweep(l.options.Sweep)
	if err != nil {
		return err
	}
	split := sheaf.Split{Sweep: l.options.Sweep}
	l.Kind, l.Columns = Sweep, split.Columns()
	return sweep.Each(func(row []string) error {
		l.addRow(row)
		return nil
	})
}

func (l *List) addRow(row []string) {
	for _, v := range row {
		l.values = append(l.values, l.arena.join(v, ""))
	}
}

// Len returns the number of items. It is 0 for an empty stdin, and for a Staged list.
func (l *List) Len() int {
	if l.starts != nil {
		return len(l.keys)
	}
	return l.memberCount()
}

func (l *List) memberCount() int {
	if l.Kind == None {
		return 1
	}
	return len(l.values) / len(l.Columns)
}

// Number returns the number of an item, from 1. Blank rows have no item, but the rows after them keep their numbers.
func (l *List) Number(item int) int {
	if l.starts != nil || l.sweep != nil {
		return item + 1
	}
	return l.numbers.Number(item)
}

// Numbered reports whether the items are batches with a number.
func (l *List) Numbered() bool { return l.numbered }

// Item returns the item that a member belongs to.
func (l *List) Item(member int) int {
	if l.starts == nil {
		return member
	}
	item, found := slices.BinarySearch(l.starts, int32(member))
	if !found {
		item--
	}
	return item
}

// TaskName returns the name of a partition with count consecutive members.
func (l *List) TaskName(first, count int) string {
	if count == 1 || l.starts != nil {
		return l.Name(l.Item(first))
	}
	return l.rangeName(first, count)
}

// CheckColumns returns an error if a row omits a column that the command uses.
func (l *List) CheckColumns(used func(column int) bool) error {
	if l.options.Rows == nil {
		return nil
	}
	return l.options.Rows.CheckUsed(used)
}

// Members returns the range of an item's members.
func (l *List) Members(item int) (first, end int) {
	if l.starts != nil {
		return int(l.starts[item]), int(l.starts[item+1])
	}
	return item, item + 1
}

// Values returns a member's value in each column. The caller must not change them.
func (l *List) Values(member int) []string {
	n := len(l.Columns)
	return l.values[member*n : (member+1)*n : (member+1)*n]
}

// Files returns the paths of an item, or nil if the items are not files. The caller must not change them.
func (l *List) Files(item int) []string {
	if l.Kind == Pieces {
		return l.pieces[item].files
	}
	if l.Kind != Files {
		return nil
	}
	first, end := l.Members(item)
	return l.values[first:end:end]
}

// Grouped reports whether the items are the groups of -group-by.
func (l *List) Grouped() bool {
	if l.Kind == Staged {
		return l.Split.GroupBy != ""
	}
	return l.options.GroupBy != ""
}

// Batched reports whether -n or -max-bytes puts several items into a partition.
func (l *List) Batched() bool {
	if l.Kind != Staged {
		if l.options.BatchSize == 0 {
			return l.options.MaxBytes > 0
		}
		return l.options.BatchSize > 1
	}
	if !l.Split.HasItem() && !l.Grouped() {
		return true
	}
	return l.Split.Each && (l.Split.BatchSize > 1 || l.Split.MaxBytes > 0)
}

// OutDir returns -o as the user knows it.
func (l *List) OutDir() string {
	if l.HasOutBucket() {
		return strings.TrimSuffix(l.options.OutBucket.String(), "/")
	}
	return l.options.OutDir
}

// HasOutBucket reports whether -o is a bucket.
func (l *List) HasOutBucket() bool { return l.options.OutBucket != nil }

// Key returns the key of a group.
func (l *List) Key(item int) string { return l.keys[item] }

// ID identifies an item across runs by all its values. Equal lines and rows have equal IDs.
func (l *List) ID(item int) string {
	first, end := l.Members(item)
	id := strings.Join(l.values[first*len(l.Columns):end*len(l.Columns)], "\x00")
	if l.Kind == Pieces {
		return id + "\x00" + l.pieces[item].ID
	}
	if l.keys != nil {
		return l.keys[item] + "\x00" + id
	}
	return id
}

// Name returns an item as the user knows it: its path, line, key or values. It may contain any byte.
func (l *List) Name(item int) string {
	if l.sweep != nil {
		return l.factor.Name(item/l.sweep.Len()) + " " + l.sweep.Name(l.CombinationIndex(item))
	}
	if l.Grouped() {
		return l.keys[item]
	}
	first, end := l.Members(item)
	return l.rangeName(first, end-first)
}

// rangeName names count members by the first.
func (l *List) rangeName(first, count int) string {
	name := strings.Join(l.Values(first), " ")
	if l.Kind == Sweep {
		name = l.assignments(first, func(s string) string { return s })
	}
	if count > 1 {
		return name + " and " + strconv.Itoa(count-1) + " more"
	}
	return name
}

// assignments returns a member's values as C=0.1,gamma=0.01.
func (l *List) assignments(member int, escape func(string) string) string {
	parts := make([]string, len(l.Columns))
	for i, v := range l.Values(member) {
		parts[i] = escape(l.Columns[i] + "=" + v)
	}
	return strings.Join(parts, ",")
}

func tooManyError() error {
	return sheaf.TooLarge.New("there are more items than a run may have partitions").WithLimitf("%d items", sheaf.MaxPartitions).
		WithHint("divide them among several runs")
}

// maxArenaBlock is the size in bytes up to which the blocks of an arena grow.
const maxArenaBlock = 256 << 10

// arena stores many small strings in few allocations.
type arena struct{ block strings.Builder }

// join returns a+b.
func (r *arena) join(a, b string) string {
	if n := len(a) + len(b); r.block.Cap()-r.block.Len() < n {
		size := max(n, min(2*cmp.Or(r.block.Cap(), 512), maxArenaBlock))
		r.block = strings.Builder{}
		r.block.Grow(size)
	}
	start := r.block.Len()
	r.block.WriteString(a)
	r.block.WriteString(b)
	return r.block.String()[start:]
}
