package uptodate

import (
	"iter"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// recordedOutputs knows how tasks have left the outputs that this run may replace.
type recordedOutputs struct {
	run    *run
	names  map[uint64]bool // by their hashes
	states map[uint64]bool // each such hash, mixed with a digest, or with a version where the record has no digest

	related map[string]bool    // the journals of other commands that were added
	unread  []iter.Seq[string] // those that may have further ones
}

func newRecordedOutputs(r *run) *recordedOutputs {
	return &recordedOutputs{run: r, names: map[uint64]bool{}, states: map[uint64]bool{}, related: map[string]bool{},
		unread: []iter.Seq[string]{r.opts.Related, r.opts.Writers, r.opts.Records}}
}

func (o *recordedOutputs) add(s *journal.TaskRecord) {
	if o.run.opts.Bucket != nil {
		return
	}
	var versions []uint64
	for i, name := range s.Outputs {
		state := s.Digest(i)
		if state == 0 {
			if versions == nil {
				versions = outputVersions(o.run.out, s)
			}
			state = versions[i]
		}
		hash := xxh3.HashString(name)
		o.names[hash], o.states[deps.Mix(hash, state)] = true, true
	}
}

// find reports whether a task has written a file, and whether none has left it as it is now. An edited command line is another command, so
// the related ones count too. Their journals are read only until one explains the file.
func (o *recordedOutputs) find(name string) (isRecorded, isEdited bool) {
	hash, out := xxh3.HashString(name), o.run.out
	version, digest := out.version(name), digestOutput(out, name)
	isAsLeft := func() bool {
		return o.states[deps.Mix(hash, version)] || digest != 0 && o.states[deps.Mix(hash, digest)]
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
	var h journal.History
	_ = h.Load(dir) // that command reports what is corrupt
	defer h.Close()
	h.VisitAll(nil, func(_ int, s *journal.TaskRecord) {
		o.run.migrateOnlyCopies(&h, s)
		o.add(s)
	})
}
