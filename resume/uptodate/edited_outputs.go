package uptodate

import (
	"cmp"
	"iter"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf/schemes"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// recordedOutputs knows how tasks have left the outputs that this run may replace.
type recordedOutputs struct {
	run   *run
	names map[uint64]bool // by their hashes
	// states has each such hash, mixed with a digest, or with a version where the record has no digest. Its values are the hashes of
	// the items whose tasks have left the file so.
	states map[uint64][]uint64

	related map[string]bool    // the journals of other commands that were added
	unread  []iter.Seq[string] // those that may have further ones
}

func newRecordedOutputs(r *run) *recordedOutputs {
	return &recordedOutputs{run: r, names: map[uint64]bool{}, states: map[uint64][]uint64{}, related: map[string]bool{},
		unread: []iter.Seq[string]{r.opts.Related, r.opts.Writers, r.opts.Records}}
}

func (o *recordedOutputs) add(s *journal.TaskRecord) { o.addFrom(s, "", nil) }

// addFrom adds a record of a command that had some runs in workDir. Both are empty for the present one.
func (o *recordedOutputs) addFrom(s *journal.TaskRecord, workDir string, runs []journal.Period) {
	if len(s.Outputs) == 0 {
		return
	}
	items := make([]uint64, len(s.Members))
	for i := range s.Members {
		items[i] = o.hashItem(workDir, s.Members[i].Name)
	}
	var versions []uint64
	for i, name := range s.Outputs {
		state := s.Digest(i)
		if state == 0 {
			if versions == nil {
				versions = outputVersions(o.run.out, s)
			}
			// The contents of this command do not know what another has left, so an edit may have kept the size and the time.
			if runs == nil || len(s.Digests) == 0 || o.run.out.isFromRuns(name, runs) {
				state = versions[i]
			}
		}
		hash := xxh3.HashString(name)
		key := deps.Mix(hash, state)
		if earlier := o.states[key]; len(earlier) > 0 && !slices.Equal(earlier, items) {
			o.states[key] = slices.Concat(earlier, items)
		} else {
			o.states[key] = items
		}
		o.names[hash] = true
	}
}

func (o *recordedOutputs) hashItem(workDir, item string) uint64 {
	if !filepath.IsAbs(item) && !schemes.IsBucket(item) {
		item = filepath.Join(cmp.Or(workDir, o.run.paths.Scope.Dir), item)
	}
	return xxh3.HashString(filepath.Clean(item))
}

// find reports whether a task has written a file, and whether none has left it as it is now. If there are items, only their tasks count
// for the latter. An edited command line is another command, so the related ones count too. Their journals are read only until one explains
// the file.
func (o *recordedOutputs) find(name string, items []string) (isRecorded, isEdited bool) {
	hash, out := xxh3.HashString(name), o.run.out
	version := out.version(name)
	if version == 0 && o.run.opts.Bucket != nil {
		return false, false
	}
	digest := digestOutput(out, name)
	isLeftIn := func(state uint64) bool {
		writers, ok := o.states[deps.Mix(hash, state)]
		isWriter := func(item string) bool { return slices.Contains(writers, o.hashItem("", item)) }
		return ok && (len(items) == 0 || slices.ContainsFunc(items, isWriter))
	}
	isAsLeft := func() bool {
		return isLeftIn(version) && !o.run.mayHideEdit(out.label(name)) || digest != 0 && isLeftIn(digest)
	}
	for ; !isAsLeft() && len(o.unread) > 0; o.unread = o.unread[1:] {
		if o.unread[0] == nil {
			continue
		}
		for dir := range o.unread[0] {
			if o.addRelated(dir); isAsLeft() {
				return true, false
			}
		}
	}
	return o.names[hash], o.names[hash] && !isAsLeft()
}

func (o *recordedOutputs) addRelated(dir string) {
	if o.related[dir] {
		return
	}
	o.related[dir] = true
	workDir := statedir.WorkDir(dir)
	var h journal.History
	_ = h.Load(dir) // that command reports what is corrupt
	defer h.Close()
	h.VisitAll(nil, func(_ int, s *journal.TaskRecord) {
		o.run.migrateOnlyCopies(&h, s)
		o.addFrom(s, workDir, h.Runs)
	})
}
