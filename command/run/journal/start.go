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
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/output"
)

const (
	// maxRuns bounds the periods in the header. Beyond it, the oldest two are joined.
	maxRuns = 256
	// maxUnlisted bounds the successes that are kept for items that the list no longer has, to about 100 MB.
	maxUnlisted = 1 << 20
	// namesPerEntry keeps entries small.
	namesPerEntry = 1024
)

// Plan is the work of a run from nothing: a list of items, divided into partitions of consecutive items.
type Plan struct {
	Items, Partitions int
	// Name identifies an item: its path, its URL and version, or its values.
	Name func(item int) string
	// Paths returns the local files that an item consists of. Those that do not exist are ignored.
	Paths func(item int) []string
	// Range returns the items of a partition.
	Range func(partition int) (first, end int)
	// Key returns what else the command line of a partition depends on, such as its number or {out}. Mostly that is "".
	Key func(partition int) string
	// Files means that the items are files or directories, and their names are their paths.
	Files bool
	// Groups means that a task needs all items of its partition. Otherwise the rest of a batch may run without its finished items.
	Groups bool
}

// Done reports whether an item has a success from an earlier run that still counts.
func (j *Journal) Done(item int) bool { return j.done[item] }

// Start decides which items are done, reports that, and replaces the journal by one that has only what still counts.
func (j *Journal) Start(plan Plan) error {
	j.plan, j.done = plan, make([]bool, plan.Items)
	r := revision{Journal: j}
	r.indexItems()
	r.changed = j.scanCode()
	if err := r.write(); err != nil {
		return fmt.Errorf("write the state of the run: %w", err)
	}
	slices.SortFunc(j.stdout.replays, func(a, b replay) int { return a.item - b.item })
	r.report()
	j.earlier.close()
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
	index   []indexEntry // by hash, then item
	seen    []bool       // by item: it had a success
	changed string       // how the code has changed, if it has
	out     *bufio.Writer

	lastSignature struct { // of the partition with a number of 1 less
		partition int
		value     uint64
	}
	unlisted                   int
	outdated, hasLeftovers     bool
	lostStdout, cannotRunAgain examples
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

// find returns the position of an item in the list, or -1.
func (r *revision) find(name string, repeat int64) int {
	hash := xxh3.HashString(name)
	i := int64(sort.Search(len(r.index), func(i int) bool { return r.index[i].hash >= hash })) + repeat
	if repeat < 0 || i >= int64(len(r.index)) || r.plan.Name(int(r.index[i].item)) != name {
		return -1
	}
	return int(r.index[i].item)
}

// signature identifies the command line of a partition.
func (j *Journal) signature(partition int) uint64 {
	sum := xxh3.HashString(j.plan.Key(partition))
	for i, end := j.plan.Range(partition); i < end; i++ {
		sum = mix(sum, xxh3.HashString(j.plan.Name(i)))
	}
	return sum
}

func (r *revision) partition(item int) int {
	if r.plan.Partitions == r.plan.Items {
		return item
	}
	return sort.Search(r.plan.Partitions, func(p int) bool {
		_, end := r.plan.Range(p)
		return end > item
	})
}

// write writes the new journal and renames it into place.
func (r *revision) write() (err error) {
	h := &r.earlier
	next := header{Runs: slices.Clone(h.Runs), Changed: cmp.Or(r.changed, h.Changed)}
	discard := r.opts.Mode == All || r.opts.Mode == Resume && r.changed != ""
	if next.Generation, err = r.stdout.open(r.dir, h, discard, r.opts.DryRun); err != nil {
		return err
	}
	if len(next.Runs) >= maxRuns {
		next.Runs[1].Start, next.Runs = next.Runs[0].Start, next.Runs[1:]
	}
	r.started = time.Now().UnixNano()
	next.Runs = append(next.Runs, period{Start: r.started})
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
		if chunk = append(chunk, r.plan.Name(i)); len(chunk) == namesPerEntry || i == r.plan.Items-1 {
			r.put(&chunk)
			chunk = chunk[:0]
		}
	}
	for _, file := range r.code {
		r.put(file)
	}
	r.put(&codeFile{})
	r.reviseAll()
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

func (r *revision) reviseAll() {
	r.outputs = map[uint64]bool{}
	hasVoid := false
	r.earlier.visit(nil, func(s *success) {
		if hasVoid = hasVoid || s.Void; !s.Void {
			r.revise(s)
		}
	})
	if !hasVoid || r.opts.Mode == All {
		return
	}
	r.earlier.visit(nil, func(s *success) {
		if s.Void {
			s.Outputs = slices.DeleteFunc(s.Outputs, func(path string) bool { return !r.isLeftover(path) })
			r.void(s)
		}
	})
}

// revise decides which members of a success are done, and writes what is still needed of it.
func (r *revision) revise(s *success) {
	s.Outdated = s.Outdated || r.changed != ""
	items := make([]int, len(s.Members))
	for i, m := range s.Members {
		if items[i] = r.find(m.Name, m.Repeat); items[i] >= 0 {
			r.seen[items[i]] = true
		}
	}
	if slices.Max(append(items, -1)) < 0 {
		r.keepUnlisted(s)
		return
	}
	if r.opts.Mode == All {
		return
	}
	r.outdated = r.outdated || s.Outdated
	valid := r.opts.Mode == OnlyFailed || !s.Outdated && !slices.ContainsFunc(s.Outputs, isMissing)
	done, count := make([]bool, len(items)), 0
	for i := range s.Members {
		if done[i] = items[i] >= 0 && valid && r.isUnchanged(&s.Members[i], items[i]); done[i] {
			count++
		}
	}
	valid = count > 0 && r.stillCounts(s, items, count == len(items))
	if valid || slices.ContainsFunc(s.Members, func(m member) bool { return r.restored[m.Name] }) {
		if s.Stdout = r.stdout.adopt(s.Stdout); s.Stdout.Size < 0 && valid {
			valid = false
			r.lostStdout.add(s.Members[0].Name)
		}
	}
	var kept []member
	first := -1
	for i, m := range s.Members {
		switch {
		case valid && done[i]:
		case items[i] >= 0 && r.restored[m.Name] && m.Stamp.Visible == 0:
			r.cannotRunAgain.add(m.Name)
		default:
			continue
		}
		if kept, r.done[items[i]] = append(kept, m), true; first < 0 {
			first = items[i]
		}
	}
	if first < 0 {
		r.void(s)
		return
	}
	if s.Stdout.Size > 0 {
		r.stdout.replays = append(r.stdout.replays, replay{first, s.Stdout.Offset, s.Stdout.Size})
	}
	if len(kept) < len(s.Members) { // the names of the others explain files that tasks wrote
		r.void(&success{Members: s.Members})
	}
	s.Members = kept
	r.addOutputs(s.Outputs)
	r.put(s)
}

// isUnchanged compares an item with its state after its task, and refreshes the stamp.
func (r *revision) isUnchanged(m *member, item int) bool {
	if r.opts.Mode == OnlyFailed {
		return true
	}
	files := statFiles(r.plan.Paths(item), r.plan.Files)
	if files.stamp.Visible != m.Stamp.Visible {
		return false
	}
	now := files.read(m.Stamp, m.Modified)
	if now.Content != m.Stamp.Content {
		return false
	}
	m.Stamp = now
	return true
}

// stillCounts reports whether a success counts for its unchanged members. It does if its partition is the same. Otherwise its stdout
// and outputs are not those of a run from nothing, so it must have none, unless running again would modify items twice.
func (r *revision) stillCounts(s *success, items []int, allUnchanged bool) bool {
	partition := r.partition(slices.Max(items))
	if last := &r.lastSignature; allUnchanged && last.partition != partition+1 {
		last.partition, last.value = partition+1, r.signature(partition)
	}
	switch {
	case allUnchanged && r.lastSignature.value == s.Signature:
		return true
	case r.plan.Groups:
		return false
	case r.opts.Mode == OnlyFailed, s.modifiedItems():
		return true
	}
	return s.Stdout.Size == 0 && len(s.Outputs) == 0 && r.plan.Key(partition) == ""
}

func (s *success) modifiedItems() bool {
	return slices.ContainsFunc(s.Members, func(m member) bool { return m.Modified && !s.Void })
}

// keepUnlisted handles a success whose items this run does not have. They may come back, as when the shell expands another glob. By then
// another partition may have replaced their outputs.
func (r *revision) keepUnlisted(s *success) {
	needed := s.modifiedItems() && s.Members[0].Stamp.Visible != 0
	switch {
	case r.opts.Mode == All && !needed && len(s.Outputs) == 0:
	case len(s.Outputs) > 0 || s.Stdout.Size != 0 && !needed:
		r.void(s)
	case r.unlisted < maxUnlisted:
		r.unlisted++
		s.Stdout = r.stdout.adopt(s.Stdout)
		r.put(s)
	}
}

// void keeps the names of a success's outputs and unlisted items.
func (r *revision) void(s *success) {
	v := success{Void: true, Outputs: s.Outputs}
	for _, m := range s.Members {
		if r.find(m.Name, 0) < 0 {
			v.Members = append(v.Members, member{Name: m.Name})
		}
	}
	if len(v.Members) > 0 {
		if r.unlisted++; r.unlisted > maxUnlisted {
			return
		}
	}
	if len(v.Members)+len(v.Outputs) > 0 {
		r.hasLeftovers = r.hasLeftovers || len(v.Outputs) > 0
		r.put(&v)
	}
}

// report prints how many items are done, and what the user should know about the others.
func (r *revision) report() {
	if r.opts.Mode == All {
		return
	}
	done := 0
	for _, ok := range r.done {
		if ok {
			done++
		}
	}
	line := fmt.Sprintf("%s of %s done, %s to run", output.Comma(done), output.Count(r.plan.Items, "item"), output.Comma(r.plan.Items-done))
	switch change := cmp.Or(r.changed, r.earlier.Changed); {
	case r.earlier.file == nil:
		line += ": no earlier run of this command in this directory is known"
	case r.outdated && r.opts.Mode == OnlyFailed:
		line += "; the code changed (" + change + "), but finished items run again only with -resume"
	case r.outdated:
		line += ": the code changed (" + change + ")"
	}
	r.opts.Notify(line)
	r.notes = r.lostStdout.appendTo(r.notes, "repeating %s whose stdout was not kept (the limit is 1 GiB per run)", "task")
	for _, note := range r.notes {
		r.opts.Notify(note)
	}
	r.warnings = r.cannotRunAgain.appendTo(r.warnings, "cannot repeat %s that tasks deleted", "item")
	suspects := r.suspects()
	r.warnings = suspects.appendTo(r.warnings, "repeating %s that changed during the earlier run; tasks that did not finish may "+
		"have modified them", "item")
	for _, warning := range r.warnings {
		r.opts.Warn(warning)
	}
}

// suspects returns the items without a success that were modified during the earlier run. Nobody knows whether their tasks were complete.
func (r *revision) suspects() (found examples) {
	if !r.plan.Files || r.earlier.file == nil {
		return found
	}
	last := r.earlier.Runs[len(r.earlier.Runs)-1]
	r.earlier.visit(func(name string) {
		if i := r.find(name, 0); i >= 0 && !r.seen[i] && last.has(statFiles([]string{name}, false).changed) {
			found.add(name)
		}
	}, nil)
	return found
}
