package state

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/sheaf"
)

// Upstream reads the outputs of the runs before a stage. Like [Origins], it is fast for partitions in order, and for one goroutine.
type Upstream struct {
	Runs    []*Run
	origins []*Origins
	links   []*Link

	own [1]uint32 // the member of a partition without links
	// These keep what is known of groups with several members, which many partitions may read.
	digests map[groupKey]uint64
	gaps    map[groupKey]Gap
}

type groupKey struct {
	run   int
	first uint32 // member
}

// Upstream returns the reader of some runs, or nil if one of them has no partitions. links is nil unless the stage is linked.
func (s *Snapshot) Upstream(ids []sheaf.RunID, links []*Link) *Upstream {
	return newUpstream(ids, links, s.Run, s.Origins)
}

// Upstream is like [Snapshot.Upstream] for a stage, with the changes of this entry so far.
func (t *Txn) Upstream(stage *Run) *Upstream {
	return newUpstream(stage.Stage.Upstream, stage.Links, func(id sheaf.RunID) *Run {
		r := t.Run(id)
		if r == nil || r.Partitions == nil {
			return nil
		}
		now := *r.Run
		now.Partitions = r.Table().View()
		return &now
	}, t.Origins)
}

func newUpstream(ids []sheaf.RunID, links []*Link, run func(sheaf.RunID) *Run, origins func() *Origins) *Upstream {
	u := &Upstream{links: links}
	if links != nil {
		u.digests, u.gaps = map[groupKey]uint64{}, map[groupKey]Gap{}
	}
	for k, id := range ids {
		r := run(id)
		if r == nil || r.Partitions == nil || links != nil && links[k].Len() > r.Partitions.Len() {
			return nil
		}
		u.Runs, u.origins = append(u.Runs, r), append(u.origins, origins())
	}
	return u
}

// Members returns the partitions of one of the runs that a downstream partition reads. They are valid until the next call.
func (u *Upstream) Members(run, partition int) []uint32 {
	if u.links == nil {
		u.own[0] = uint32(partition)
		return u.own[:]
	}
	return u.links[run].Members(u.links[run].reads[partition])
}

// Origin returns the committed output of a partition of one of the runs.
func (u *Upstream) Origin(run int, member uint32) (Origin, bool) {
	return u.origins[run].Lookup(u.Runs[run], int(member))
}

// Input returns a digest of the outputs that a downstream partition would read now, or 0 unless all are committed. u may be nil.
func (u *Upstream) Input(partition int) uint64 {
	if u == nil {
		return 0
	}
	contents, ok := make([]byte, 0, 64), true
	for run := 0; ok && run < len(u.Runs); run++ {
		if members := u.Members(run, partition); len(members) == 1 {
			contents, ok = u.appendContent(contents, run, members[0])
		} else {
			digest := u.groupDigest(run, members)
			contents, ok = binary.BigEndian.AppendUint64(contents, digest), digest != 0
		}
	}
	if !ok {
		return 0
	}
	return max(1, xxh3.Hash(contents))
}

func (u *Upstream) appendContent(b []byte, run int, member uint32) (_ []byte, isCommitted bool) {
	m, ok := u.Origin(run, member)
	if m.Row.Content != 0 {
		return binary.BigEndian.AppendUint64(b, m.Row.Content), ok
	}
	return append(b, m.Row.Output[:]...), ok // this digest also differs if only the times do
}

// groupDigest returns a digest of the outputs of some members, or 0 unless all are committed.
func (u *Upstream) groupDigest(run int, members []uint32) uint64 {
	if len(members) == 0 {
		return 1
	}
	key := groupKey{run, members[0]}
	digest, isKnown := u.digests[key]
	if !isKnown {
		digest = u.digest(run, members...)
		u.digests[key] = digest
	}
	return digest
}

func (u *Upstream) digest(run int, members ...uint32) uint64 {
	var contents []byte
	for _, member := range members {
		var ok bool
		if contents, ok = u.appendContent(contents, run, member); !ok {
			return 0
		}
	}
	return max(1, xxh3.Hash(contents))
}

// Listed returns what a stage with a glob records of the outputs of an upstream partition, or 0 if it has none.
func (u *Upstream) Listed(member int) uint64 { return u.digest(0, uint32(member)) }

// IsOutdated reports whether the glob that has made a downstream partition was applied to other outputs than the present ones.
func (u *Upstream) IsOutdated(partition int) bool {
	if u.links == nil || u.links[0].listed == nil {
		return false
	}
	l := u.links[0]
	group := l.reads[partition]
	return group != 0 && l.listed[group-1] != u.digest(0, l.Members(group)...)
}

// Gap describes the outputs that a downstream partition misses in the runs that have ended.
type Gap struct {
	IsFinal   bool // one is missing, if only because it is gone
	HasFailed bool // its partition has not succeeded
	// Run and Member are then the first such partition.
	Run    *Run
	Member int
}

// Gap returns what a downstream partition will never get. u may be nil.
func (u *Upstream) Gap(partition int) (all Gap) {
	for run := 0; u != nil && run < len(u.Runs) && !all.HasFailed; run++ {
		members := u.Members(run, partition)
		if len(members) == 0 || !u.Runs[run].Status.Terminal() {
			continue
		}
		key := groupKey{run, members[0]}
		gap, isKnown := u.gaps[key]
		if !isKnown {
			if gap = u.groupGap(run, members); len(members) > 1 {
				u.gaps[key] = gap
			}
		}
		if gap.IsFinal {
			all = gap
		}
	}
	return all
}

func (u *Upstream) groupGap(run int, members []uint32) (gap Gap) {
	for _, member := range members {
		if state := u.Runs[run].Partitions.State(int(member)); state != sheaf.PartitionSucceeded && state != sheaf.PartitionReused {
			return Gap{IsFinal: true, HasFailed: true, Run: u.Runs[run], Member: int(member)}
		}
		if _, isThere := u.Origin(run, member); !isThere {
			gap.IsFinal = true
		}
	}
	return gap
}

// skippedFor returns the partition of an earlier stage because of which one of r is skipped, or nil if that is not known.
func (s *Snapshot) skippedFor(r *Run, partition int) (cause *sheaf.UpstreamPartition) {
	for r.IsDownstream() && r.Row(partition).State == sheaf.PartitionCancelled {
		gap := s.Upstream(r.Stage.Upstream, r.Links).Gap(partition)
		if !gap.HasFailed {
			break
		}
		r, partition = gap.Run, gap.Member
		cause = &sheaf.UpstreamPartition{Run: r.ID, Job: r.Job.Name, Partition: partition}
	}
	return cause
}
