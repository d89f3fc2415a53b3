package journal

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxRuns bounds the periods in the header. Beyond it, the oldest two are joined.
	maxRuns = 256
	// namesPerEntry keeps entries small.
	namesPerEntry = 1024
)

// Plan is the work of a run from nothing: a list of items, divided into units of consecutive items. A unit is a single item, or a group
// that only runs as a whole.
type Plan struct {
	Items, Units int
	// Name identifies an item: its path, its URL and version, or its values.
	Name func(item int) string
	// Paths returns the local files that an item consists of. Those that do not exist are ignored.
	Paths func(item int) []string
	// Named returns the paths that the command derives from an item, as globs. It may be nil.
	Named func(item int) []string
	// IsFile reports whether an item is a file although Files is not set. It may be nil.
	IsFile func(item int) bool
	// IsLost reports whether the caller, which keeps the results itself, lacks that of an item. It may be nil.
	IsLost func(item int) bool
	// Columns has the names of the values of an item, if the items are rows.
	Columns []string
	// WorkDir has the words, such as * and ., by which the command reads the working directory.
	WorkDir []string
	// Range returns the items of a unit.
	Range func(unit int) (first, end int)
	// Key returns what else the command line of a unit depends on, such as its number or {out}. Mostly that is "".
	Key func(unit int) string

	// OnCopies says that tasks work on copies, and that NoteReturn is called for all that they change.
	OnCopies bool
	// Remote says that tasks work in place, on other machines.
	Remote bool
	// Traced says that tasks are traced, if they can be.
	Traced bool
	// KeepOutput is called with the name of each output of a finished item. It may be nil if tasks have no {out}.
	KeepOutput func(name string)
	// TempDir, unless it is "", has the pieces.
	TempDir string

	Files    bool // the items are files or directories, and their names are their paths
	Groups   bool // the units are groups
	Sweep    bool // the items are combinations, and {out} is named after their values
	Commands bool // the items are scripts
	Numbered bool // the command line has the number of the unit
	Batches  bool // the units are single items, and a task gets any number of them

	// Cut divides items among batches, if Batches is set. together says that they were one batch, which should stay whole.
	Cut func(items []int32, together bool) [][]int32
	// BatchSize identifies the limits of a batch.
	BatchSize string
	// PieceBytes is the size at which files were cut, if the items are pieces. Their names then end with a NUL and their place.
	PieceBytes int64
}

func (p *Plan) isFile(item int) bool { return p.Files || p.IsFile != nil && p.IsFile(item) }

func (p *Plan) isLost(item int) bool { return item >= 0 && p.IsLost != nil && p.IsLost(item) }

// State is the state of a unit when the run starts.
type State uint8

// The states.
const (
	Pending State = iota
	Done          // an earlier run has finished it
	Skipped       // it is new, and the mode is OnlyFailed
)

// State returns the state of a unit.
func (j *Journal) State(unit int) State {
	first, _ := j.plan.Range(unit)
	return j.states[first]
}

// PieceBytes returns the size of the pieces of the run that this one continues, or 0. j may be nil.
func (j *Journal) PieceBytes() int64 {
	if j == nil || j.opts.Mode == All {
		return 0
	}
	return j.earlier.PieceBytes
}

// label returns the part of an item's name that the user knows.
func (j *Journal) label(name string) string {
	if j.plan.PieceBytes > 0 {
		name, _, _ = strings.Cut(name, "\x00")
	}
	return name
}

// setPlan sets the plan. The first call also looks up the words of the command.
func (j *Journal) setPlan(plan Plan) {
	j.plan = plan
	if j.words != nil {
		return
	}
	j.paths.setItems(plan)
	if plan.TempDir != "" {
		j.paths.addOwn(plan.TempDir)
	}
	j.named = newNamedFinder(j.paths)
	j.words = findWords(j.opts.Command, plan.WorkDir, j.paths, func(path string) bool {
		isBelow := j.paths.isOut(path) || j.paths.out == "." && filepath.IsLocal(path)
		return isBelow && (path == j.paths.out && path != "." || j.writers.Has(j.paths.Resolve(path)) && !isDir(path) ||
			!j.paths.scope.Counts(j.paths.Resolve(path), 0))
	})
}

// Start decides which items are done, reports that, and replaces the journal by one that has only what still counts.
func (j *Journal) Start(plan Plan) error {
	j.setPlan(plan)
	j.states, j.earlierRuns = make([]State, plan.Items), j.earlier.Runs
	r := revision{Journal: j, products: j.earlier.loadProducts()}
	j.formerProducts = namesByDir(r.products)
	r.indexItems()
	if plan.Batches {
		r.oldBatches = oldBatches{labels: make([]int32, plan.Items), lost: map[uint64]int32{}}
	}
	if err := r.skipUnknown(); err != nil {
		return err
	}
	if err := r.checkNumbers(); err != nil {
		return err
	}
	if err := r.checkConsumedNumbers(); err != nil {
		return err
	}
	r.change, r.otherSize = j.compareCommand(), j.compareBatchSize()
	j.startsOver = j.opts.Mode == All || j.earlier.file == nil || r.change.all != "" || r.hasStaleCheckpoints()
	r.checkTraces()
	if err := r.write(); err != nil {
		return fmt.Errorf("write the state of the run: %w", err)
	}
	slices.SortFunc(j.stdout.replays, func(a, b replay) int { return int(a.item - b.item) })
	r.report()
	if h := &j.earlier; h.file != nil && !h.ended && h.unwatched {
		j.killed, j.seeksProducts = h.lastRun(), true
	}
	j.earlier.close()
	j.writers, j.origins = nil, nil
	if !r.hasLeftovers {
		j.outputs = nil
	}
	if j.file != nil {
		j.stopHeartbeat = j.heartbeat()
	}
	return nil
}

// revision carries the successes of the earlier run over to this one.
type revision struct {
	*Journal
	index []indexEntry // by hash, then item
	seen  []bool       // by item: it had a success
	out   *bufio.Writer

	change     commandChange
	otherSize  bool // of batches
	verdict    deps.Verdict
	products   map[string][]product // by item
	oldBatches oldBatches

	unlisted     int
	hasLeftovers bool
	voided       map[uint64]bool // hashes of the outputs of void successes

	findings
}

type indexEntry struct {
	hash uint64
	item int32
}

func (r *revision) indexItems() {
	r.index, r.repeats, r.seen = make([]indexEntry, r.plan.Items), map[int32]int64{}, make([]bool, r.plan.Items)
	for i := range r.index {
		r.index[i] = indexEntry{xxh3.HashString(r.plan.Name(i)), int32(i)}
	}
	slices.SortFunc(r.index, func(a, b indexEntry) int { return cmp.Or(cmp.Compare(a.hash, b.hash), int(a.item-b.item)) })
	for i := 1; i < len(r.index); i++ {
		if previous := r.index[i-1]; previous.hash == r.index[i].hash {
			r.repeats[r.index[i].item] = r.repeats[previous.item] + 1
		}
	}
}

// skipUnknown skips the units that the earlier run did not have, if the mode is OnlyFailed. New pieces run, because they are parts of the
// same input, and so do new rows if one that failed is gone, because they may be its correction. It returns an error if the run would
// succeed only because it lacks the items that failed.
func (r *revision) skipUnknown() error {
	if r.opts.Mode != OnlyFailed {
		return nil
	}
	known := make([]bool, r.plan.Items)
	lost := map[uint64]int{} // by the hash of a name that the list no longer has: how many such items had no success
	r.earlier.visit(func(name string) {
		if r.find(name, 0) < 0 {
			lost[xxh3.HashString(name)]++
		}
		for repeat, i := int64(1), r.find(name, 0); i >= 0 && !known[i]; repeat++ {
			known[i], i = true, r.find(name, repeat)
		}
	}, func(s *success) {
		for _, m := range s.Members {
			if hash := xxh3.HashString(m.Name); !s.Void {
				lost[hash]--
				if lost[hash] <= 0 {
					delete(lost, hash)
				}
			}
		}
	})
	switch isCut, hasNew := r.plan.PieceBytes > 0, slices.Contains(known, false); {
	case isCut && r.plan.Items == 0:
		return sheaf.Invalid.New("-only-failed: the input is empty").WithHint("name the same files, or pipe the same data, as before")
	case isCut && hasNew:
		r.notes = append(r.notes, "the input or the size of its pieces has changed, so all new pieces run")
		return nil
	case len(lost) > 0 && hasNew && !r.plan.Files:
		r.notes = append(r.notes, "items that did not succeed have changed or are gone, so all new items run")
		return nil
	case len(lost) > 0:
		var missing examples
		r.earlier.visit(func(name string) {
			if lost[xxh3.HashString(name)] > 0 {
				missing.add(name)
			}
		}, nil)
		return sheaf.Invalid.New(missing.appendTo(nil, "-only-failed: the list lacks %s that the earlier run did not finish", "item")[0]).
			WithHint("use the same items as before, or -resume to continue without them")
	case hasNew && !slices.Contains(known, true):
		return noEarlierRun()
	}
	var added examples
	for unit := range r.plan.Units {
		first, end := r.plan.Range(unit)
		if slices.Contains(known[first:end], true) {
			continue
		}
		for i := first; i < end; i++ {
			r.states[i] = Skipped
			added.add(r.plan.Name(i))
		}
	}
	r.notes = added.appendTo(r.notes, unknownFormat, "item")
	return nil
}

// checkNumbers returns an error if the mode is OnlyFailed and a finished row has another number now, which its command line uses.
func (r *revision) checkNumbers() error {
	if p := r.plan; r.opts.Mode != OnlyFailed || p.Files || p.Groups || p.Batches || p.PieceBytes > 0 {
		return nil
	}
	var moved examples
	r.earlier.visit(nil, func(s *success) {
		if s.Void || len(s.Members) != 1 {
			return
		}
		m := s.Members[0]
		if i := r.find(m.Name, m.Repeat); i >= 0 && r.plan.Key(r.unit(i)) != "" && r.signature(r.unit(i)) != s.Signature {
			moved.add(m.Name)
		}
	})
	if moved.count == 0 {
		return nil
	}
	return sheaf.Invalid.New(moved.appendTo(nil, "-only-failed: {out} or {#} has changed for %s", "finished item")[0]).
		WithHint("use -resume, which also runs the items that have moved in the list")
}

// find returns the position of an item in the list, or -1.
func (r *revision) find(name string, repeat int64) int {
	hash := xxh3.HashString(name)
	i := int64(sort.Search(len(r.index), func(i int) bool { return r.index[i].hash >= hash })) + repeat
	if repeat < 0 || i >= int64(len(r.index)) || r.plan.Name(int(r.index[i].item)) != name {
		return -1
	}
	return int(r.index[i].item)
}

// signature identifies the command line of a unit.
func (j *Journal) signature(unit int) uint64 {
	sum := xxh3.HashString(j.plan.Key(unit))
	for i, end := j.plan.Range(unit); i < end; i++ {
		sum = mix(sum, xxh3.HashString(j.plan.Name(i)))
	}
	return sum
}

func (r *revision) unit(item int) int {
	if r.plan.Units == r.plan.Items {
		return item
	}
	return sort.Search(r.plan.Units, func(p int) bool {
		_, end := r.plan.Range(p)
		return end > item
	})
}

// write writes the new journal and renames it into place.
func (r *revision) write() (err error) {
	h := &r.earlier
	next := header{Files: r.plan.Files, PieceBytes: r.plan.PieceBytes, Runs: slices.Clone(h.Runs), Traced: r.plan.Traced,
		Changed: cmp.Or(r.change.all, r.change.untraced, h.Changed)}
	discard := r.opts.Mode == All || r.opts.Mode == Resume && r.change.all != ""
	if next.Generation, err = r.stdout.open(r.dir, h, discard, r.opts.DryRun); err != nil {
		return err
	}
	if len(next.Runs) >= maxRuns {
		next.Runs[1].Start, next.Runs[1].OnCopies, next.Runs = next.Runs[0].Start, false, next.Runs[1:]
	}
	r.started = time.Now().UnixNano()
	next.Runs = append(next.Runs, period{Start: r.started, OnCopies: r.plan.OnCopies})
	r.since = h.Since
	if r.startsOver {
		r.since = r.started
	}
	next.Since = r.since
	path := filepath.Join(r.dir, journalFile)
	var f *os.File
	if !r.opts.DryRun {
		if f, err = os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return err
		}
		r.out = bufio.NewWriterSize(f, bufferBytes)
		_, _ = r.out.WriteString(magic) // Flush returns the error
	}
	r.put(&next)
	var chunk names
	for i := range r.plan.Items {
		if r.states[i] != Skipped {
			chunk = append(chunk, r.plan.Name(i))
		}
		if len(chunk) == namesPerEntry || i == r.plan.Items-1 {
			r.put(&chunk)
			chunk = chunk[:0]
		}
	}
	for _, file := range r.parts {
		r.put(file)
	}
	r.put(&part{})
	r.reviseAll()
	r.formBatches()
	if r.opts.DryRun {
		return nil
	}
	if err = r.out.Flush(); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	r.file = f
	r.stdout.removeOthers(r.dir)
	return nil
}

func (r *revision) put(e entry) {
	if r.out != nil {
		r.buf = appendEntry(r.buf[:0], e)
		_, _ = r.out.Write(r.buf) // Flush returns the error
	}
}

// FinishedTasks returns the number of tasks that the items which are done have had.
func (j *Journal) FinishedTasks() int { return j.finished }
