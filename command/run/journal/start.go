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

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/shellscript"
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
	// Targets returns the files to which the task of an item redirects output. It may be nil.
	Targets func(item int) []shellscript.Field
	// Columns has the names of the values of an item, if the items are rows.
	Columns []string
	// WorkDir has the words, such as * and ., by which the command reads the working directory.
	WorkDir []string
	// Range returns the items of a unit.
	Range func(unit int) (first, end int)
	// Key returns what else the command line of a unit depends on, such as its number or {out}. Mostly that is "".
	Key func(unit int) string

	// Changed, unless it is "", is a reason besides the code why finished items no longer count.
	Changed string
	// OnCopies says that tasks work on copies, and that NoteReturn is called for all that they change.
	OnCopies bool

	Files    bool // the items are files or directories, and their names are their paths
	Groups   bool // the units are groups
	Sweep    bool // the items are combinations, and {out} is named after their values
	Commands bool // the items are scripts, which may read the files of earlier ones
	Numbered bool // the command line has the number of the unit
	Batches  bool // the units are single items, and a task gets any number of them

	// Cut divides items among batches, if Batches is set. together says that they were one batch, which should stay whole.
	Cut func(items []int32, together bool) [][]int32
	// BatchSize identifies the limits of a batch.
	BatchSize string
	// PieceBytes is the size at which files were cut, if the items are pieces. Their names then end with a NUL and their place.
	PieceBytes int64
}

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

// Start decides which items are done, reports that, and replaces the journal by one that has only what still counts.
func (j *Journal) Start(plan Plan) error {
	j.plan, j.states = plan, make([]State, plan.Items)
	j.earlierRuns, j.reused = j.earlier.Runs, j.newReuse()
	r := revision{Journal: j, products: j.earlier.loadProducts(), userChanges: map[string]int64{}}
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
	r.changed = cmp.Or(j.scanCode(), plan.Changed)
	r.outdated, r.otherSize = r.changed != "", j.scanBatchSize()
	j.outdatedAll = r.changed != "" && j.opts.Mode != OnlyFailed || j.earlier.file == nil
	j.listOutside()
	j.scanAppended()
	j.scanShared()
	j.startsOver = j.opts.Mode == All || r.changed != "" || j.earlier.file == nil
	if j.opts.Mode != All && !j.outdatedAll {
		j.findChangedOthers()
	}
	r.shared = map[string]bool{}
	r.findDependents()
	if err := r.write(); err != nil {
		return fmt.Errorf("write the state of the run: %w", err)
	}
	slices.SortFunc(j.stdout.replays, func(a, b replay) int { return int(a.item - b.item) })
	r.report()
	if h := &j.earlier; h.file != nil && !h.ended {
		j.killed = h.Runs[len(h.Runs)-1]
	}
	j.seeksProducts = j.killed != period{} || slices.Contains(j.states, Pending)
	j.earlier.close()
	if !r.hasLeftovers {
		j.outputs = nil
	}
	if j.file != nil {
		j.listItemFiles()
		if j.findExisting(); plan.OnCopies {
			j.noteSubmission()
		}
		j.stopHeartbeat = j.heartbeat()
	}
	return nil
}

// revision carries the successes of the earlier run over to this one.
type revision struct {
	*Journal
	index   []indexEntry // by hash, then item
	seen    []bool       // by item: it had a success
	changed string       // how the code has changed, if it has
	out     *bufio.Writer

	oldBatches oldBatches

	unlisted, changedItems     int
	outdated, hasLeftovers     bool
	otherSize                  bool // of batches
	lostStdout, cannotRunAgain examples
	overwritten, derived       examples
	shared                     map[string]bool // files that an item names, and that other tasks or the user changed during a run
	staleStdout, resized       examples
	missing                    examples
	killedDirs                 []string             // see noteEdited
	held, twice                examples             // items that their tasks have changed, and that do not and do run again
	products                   map[string][]product // by item
	dependents                 map[int]string       // by item: a file of it that an earlier command will write
	userChanges                map[string]int64     // by large glob; see hasUserChange
	voided                     map[uint64]bool      // hashes of the outputs of void successes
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
				if lost[hash]--; lost[hash] <= 0 {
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
	next := header{Files: r.plan.Files, PieceBytes: r.plan.PieceBytes, Runs: slices.Clone(h.Runs), Changed: cmp.Or(r.changed, h.Changed)}
	discard := r.opts.Mode == All || r.opts.Mode == Resume && r.changed != ""
	if next.Generation, err = r.stdout.open(r.dir, h, discard, r.opts.DryRun); err != nil {
		return err
	}
	if len(next.Runs) >= maxRuns {
		next.Runs[1].Start, next.Runs = next.Runs[0].Start, next.Runs[1:]
	}
	r.started = time.Now().UnixNano()
	next.Runs = append(next.Runs, period{Start: r.started})
	if r.since = h.Since; r.startsOver {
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
	r.carryReturns(next.Runs)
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
	for _, file := range r.code {
		r.put(file)
	}
	r.put(&codeFile{})
	r.reviseAll()
	r.formBatches()
	r.reviseWritten()
	r.doubtEditedList()
	r.carryDoubts()
	r.put(r.listOthers())
	r.put(r.listOtherPaths())
	r.put(&codeCheck{Valid: true})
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

// report prints how many items are done, and what the user should know about the others.
func (r *revision) report() {
	if r.opts.Mode == All {
		return
	}
	var counts [Skipped + 1]int
	for _, state := range r.states {
		counts[state]++
	}
	line := fmt.Sprintf("%s of %s done, %s to run", output.Comma(counts[Done]), output.Count(counts[Done]+counts[Pending], "item"),
		output.Comma(counts[Pending]))
	switch change := cmp.Or(r.changed, r.earlier.Changed); {
	case r.earlier.file == nil:
		line += ": no earlier run of this command in this directory is known"
	case r.outdated && r.changedItems > 0:
		line += "; " + output.Count(r.changedItems, "item") + " and the code changed (" + change +
			"), but finished items run again only with -resume"
	case r.outdated && r.opts.Mode == OnlyFailed:
		line += "; the code changed (" + change + "), but finished items run again only with -resume"
	case r.changedItems > 0:
		line += "; " + output.Count(r.changedItems, "item") + " changed, but finished items run again only with -resume"
	case r.outdated:
		line += ": the code changed (" + change + ")"
	}
	if !r.opts.Quiet || r.earlier.file != nil && (r.outdated || r.changedItems > 0) {
		r.opts.Notify(line)
	}
	if counts[Done] > 0 {
		r.opts.Notify("not compared: installed packages, other tasks' items, and most files that tasks read or write but the command " +
			"does not name (see -with); files that appear or change during a run count as written by its tasks")
	}
	r.notes = r.lostStdout.appendTo(r.notes, "repeating %s whose stdout was not kept (the limit is 1 GiB per run)", "task")
	verb, remedy := "repeating", "run without -resume"
	if r.opts.Mode == OnlyFailed {
		verb, remedy = "-resume would repeat", "use -resume"
	}
	r.notes = r.overwritten.appendTo(r.notes, verb+" %s whose output has changed since", "task")
	r.notes = r.resized.appendTo(r.notes, resizedFormat, "task")
	r.notes = r.derived.appendTo(r.notes, verb+" %s whose other files have changed", "item")
	if r.finished > 0 {
		r.notes = append(r.notes, r.describeOthers(r.reused.oldest, othersFormat)...)
	}
	r.notes = r.named.tooLarge.appendTo(r.notes, tooLargeFormat, "path")
	if r.finished > 0 && len(r.named.search.covering) > 0 && r.hasChangedItem() {
		for _, path := range r.named.search.covering {
			r.doubtEarlier(coveredItems, path)
		}
	}
	for _, note := range r.notes {
		r.opts.Notify(note)
	}
	for _, dir := range r.killedDirs {
		r.reused.items[dir] = r.earlierRuns[len(r.earlierRuns)-1].Start
		r.addDoubt(subject{changedInItem, dir, dir}, r.reused.items[dir])
	}
	r.NoteModified()
	r.warnings = r.cannotRunAgain.appendTo(r.warnings, "cannot repeat %s that tasks deleted or emptied", "item")
	r.warnings = r.held.appendTo(r.warnings,
		"not repeating %s that their tasks have already changed; to repeat them anyway, touch them or run without -resume", "item")
	r.warnings = r.twice.appendTo(r.warnings, "repeating %s that their tasks have already changed", "item")
	r.warnings = r.staleStdout.appendTo(r.warnings, "stdout has old results of items that have since changed or left their batch; "+
		"it comes from %s that cannot run again, because tasks changed or deleted the other items", "task")
	r.warnings = r.missing.appendTo(r.warnings, "cannot find %s of finished items; to write them again, "+remedy, "output")
	for _, warning := range r.warnings {
		r.opts.Warn(warning)
	}
	r.warnRepeated()
	r.stateDoubts()
	suspects := r.suspects()
	r.warnFiles(suspects, "repeating %s that changed during the earlier run; tasks that did not finish may have modified them", "item",
		"modified", "to list them: xargs -0 ls -d")
	twice := r.twice
	for _, name := range suspects {
		twice.add(name)
	}
	for _, warning := range twice.appendTo(nil, "%s may have been modified twice, because tasks ran again", "item") {
		r.Repeat(DoneTwice, warning)
	}
}

// hasChangedItem reports whether an item that runs is newer than the oldest success.
func (r *revision) hasChangedItem() bool {
	for i, state := range r.states {
		if state == Pending && statFiles(r.plan.Paths(i), r.plan.Files).changed > r.earlier.Since {
			return true
		}
	}
	return false
}

// suspects returns the items without a success that were modified during the earlier run. Nobody knows whether their tasks were complete.
func (r *revision) suspects() (found []string) {
	if r.plan.PieceBytes > 0 || r.earlier.file == nil || r.earlier.onlyFinishedWrote() {
		return nil
	}
	last := r.earlier.Runs[len(r.earlier.Runs)-1]
	r.earlier.visit(func(name string) {
		if i := r.find(name, 0); i >= 0 && !r.seen[i] {
			for _, path := range r.plan.Paths(i) {
				if last.has(statFiles([]string{path}, r.plan.Files).changed) {
					found = append(found, path)
				}
			}
		}
	}, nil)
	slices.Sort(found)
	return slices.Compact(found)
}

// Outdated reports whether no success of earlier runs counts any more, also for items that this run does not list.
func (j *Journal) Outdated() bool { return j.outdatedAll }

// FinishedTasks returns the number of tasks that the items which are done have had.
func (j *Journal) FinishedTasks() int { return j.finished }
