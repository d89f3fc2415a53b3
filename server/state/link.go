package state

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// Link says which partitions of an upstream run each partition of a linked stage reads in one input. Those form groups without common
// members, and a partition reads one group. Group 0 is empty.
//
// Links never change, and are not stored: the members in the stage's manifest determine them.
type Link struct {
	groups           []uint32 // of each upstream partition, up to the last that is read
	reads            []uint32 // the group of each partition of the stage
	members, readers partitionLists
	listed           []uint64 // with a glob: [shard.Member.Listed] of each group
}

// partitionLists has ascending partitions for each group.
type partitionLists struct {
	all  []uint32
	ends []uint32
}

func (l partitionLists) list(group uint32) []uint32 {
	if group == 0 {
		return nil
	}
	return l.all[l.ends[group-1]:l.ends[group]]
}

// Group returns the group of an upstream partition.
func (l *Link) Group(member int) uint32 {
	if member >= len(l.groups) {
		return 0
	}
	return l.groups[member]
}

// Members returns the upstream partitions of a group, in ascending order.
func (l *Link) Members(group uint32) []uint32 { return l.members.list(group) }

// Readers returns the partitions of the stage that read a group, in ascending order.
func (l *Link) Readers(group uint32) []uint32 { return l.readers.list(group) }

// Len returns how many partitions the upstream run must have.
func (l *Link) Len() int { return len(l.groups) }

// add adds the members of the next partition of the stage.
func (l *Link) add(members []uint32) error {
	if len(members) == 0 {
		l.reads = append(l.reads, 0)
		return nil
	}
	if group := l.Group(int(members[0])); group != 0 && slices.Equal(members, l.Members(group)) {
		l.reads = append(l.reads, group)
		return nil
	}
	group := uint32(len(l.members.ends))
	for i, member := range members {
		if member >= sheaf.MaxPartitions || l.Group(int(member)) != 0 || i > 0 && member < members[i-1] {
			return fmt.Errorf("partition %d reads partition %d out of order, or in a second group", len(l.reads), member)
		}
		l.groups = append(l.groups, make([]uint32, max(0, int(member)+1-len(l.groups)))...)
		l.groups[member] = group
	}
	l.members.all = append(l.members.all, members...)
	l.members.ends, l.reads = append(l.members.ends, uint32(len(l.members.all))), append(l.reads, group)
	return nil
}

// indexReaders sorts the partitions of the stage by their groups.
func (l *Link) indexReaders() {
	next := make([]uint32, len(l.members.ends)+1)
	for _, group := range l.reads {
		next[group+1]++
	}
	for group := 1; group < len(next); group++ {
		next[group] += next[group-1]
	}
	l.readers.all = make([]uint32, len(l.reads))
	for partition, group := range l.reads {
		l.readers.all[next[group]] = uint32(partition)
		next[group]++
	}
	l.readers.ends = next[:len(next)-1]
}

// NewLinks returns a link for each input of a job's from, out of the chunks of its manifest. It returns nil unless the job is linked.
func NewLinks(job *sheaf.Job, manifest [][]byte) (links []*Link, err error) {
	if !job.IsLinked() {
		return nil, nil
	}
	inputs := job.FromInputs()
	for range inputs {
		links = append(links, &Link{members: partitionLists{ends: []uint32{0}}})
	}
	count, err := shard.Count(manifest)
	if err != nil {
		return nil, err
	}
	var members []uint32
	err = shard.Scan(manifest, 0, count, func(v *shard.View) error {
		for k, l := range links {
			members = members[:0]
			var last shard.Member
			for i := range v.Atoms {
				if m, ok := shard.ParseMember(v.Atoms[i].Tag); ok && v.Atoms[i].Input == inputs[k].Name {
					members, last = append(members, uint32(m.Partition)), m
				}
			}
			if err := l.add(members); err != nil {
				return err
			}
			if job.Split.Glob != "" && len(l.listed) < len(l.members.ends)-1 {
				l.listed = append(l.listed, last.Listed)
			}
		}
		return nil
	})
	for _, l := range links {
		l.indexReaders()
	}
	return links, err
}

// readManifest returns the chunks of a run's manifest. Its errors have no class, because they are faults of this server's disk.
func readManifest(from ChunkStore, r *Run) (manifest [][]byte, err error) {
	for seq, c := range r.Manifest.Chunks {
		b, err := from.Get(r.ID, r.Manifest.Attempt, c.Offset, c.Length)
		if err != nil || sha256.Sum256(b) != c.Digest {
			return nil, fmt.Errorf("chunk %d of the manifest of run %s is missing or corrupt on disk; a restart writes it again", seq, r.ID)
		}
		manifest = append(manifest, b)
	}
	return manifest, nil
}

// LoadLinks sets the links of a downstream run whose manifest is complete, but not yet sealed. The error is Invalid if the manifest does
// not fit the upstream runs. Any other is fatal.
func (t *Txn) LoadLinks(r *RunTxn) error {
	if !r.Job.IsLinked() {
		return nil
	}
	manifest, err := readManifest(t.Chunks(), r.Run)
	if err != nil {
		return err
	}
	links, err := NewLinks(r.Job, manifest)
	for k, l := range links {
		if up := t.Peek(r.Stage.Upstream[k]).Partitions; up == nil || l.Len() > up.Len() || len(l.reads) != int(r.Manifest.Partitions) {
			err = fmt.Errorf("it does not fit run %s", r.Stage.Upstream[k])
		}
	}
	if err != nil {
		return sheaf.Invalid.Errorf("the manifest of run %s is invalid: %v", r.ID, err)
	}
	r.Change().Links = links
	return nil
}
