package regions

import (
	"crypto/sha256"
	"fmt"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion/link"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// listRetryMs is how long a home waits for a list of files before it retries.
const listRetryMs = 1500

// addInputs creates inputs for a job with a split. Some are read by one region only.
func (w *world) addInputs(j *sheaf.Job) {
	j.Count, j.Split = 0, &sheaf.Split{Glob: "/*"}
	for i := range 1 + w.rng.IntN(4) {
		in := sheaf.Input{Name: fmt.Sprint("in", i), Source: "s3://b/p", Mount: fmt.Sprint("/in", i)}
		if !w.chance(3) {
			in.Region = j.Multiregion.Regions[w.rng.IntN(len(j.Multiregion.Regions))].Name
		}
		j.Inputs = append(j.Inputs, in)
	}
}

// list requests a region's list of files, and retries if there is no response.
func (l *leader) list(r *state.Run) {
	n := l.snap().NodeByNumber(r.Split.Node)
	if !r.Split.Active || n == nil || n.Remote == "" || l.listRequestedAt[r.ID] > l.w.now-listRetryMs {
		return
	}
	l.listRequestedAt[r.ID] = l.w.now
	other, attempt := l.w.find(n.Remote), r.Split.Attempt
	c := &fsm.RegisterJob{
		Run:     fmt.Sprint("listing-", l.name, "-", r.ID, "-", r.Created, "-", l.snap().Epoch(), "-", attempt),
		JobJson: state.EncodeJob(r.ListingJob(n.Remote)),
		Share: &fsm.Share{Home: l.name, Cluster: l.snap().Cluster().ID, Epoch: l.snap().Epoch(), Created: r.Created, Lists: string(r.ID),
			First: r.FirstListed()},
	}
	if s := l.workers[n.Remote]; s != nil {
		s.stored[r.ID] = true
		if _, known := s.specs[r.ID]; !known {
			s.specs[r.ID] = 0
		}
	}
	l.sendTo(other, func() {
		if other.leader != nil {
			other.leader.propose(fsm.NewCommand(c), func(reply fsm.Reply) {
				other.replyListing(l, string(r.ID), c.Run, attempt, reply.Err)
			})
		}
	})
}

// sendTo delivers f in another region, unless the two cannot reach each other.
func (r *region) sendTo(other *region, f func()) {
	r.w.after(r.w.latency(), func() {
		if !r.w.cut[pair(r.name, other.name)] {
			f()
		}
	})
}

// replyListing sends a home the files of a listing once it is complete. A listing that has gone counts as lost there.
func (r *region) replyListing(home *leader, run, listing string, attempt uint32, rejection error) {
	l := r.leader
	if l == nil || !home.alive {
		return
	}
	x := r.snap().Run(sheaf.RunID(listing))
	if rejection != nil && r.snap().Tombstone(sheaf.RunID(listing)) == nil {
		return // the home is not accepted
	}
	node := sheaf.RegionNode(r.name)
	if x == nil || x.Status == sheaf.RunCancelled {
		r.sendTo(home.region, func() {
			if home.alive {
				home.propose(
					fsm.NewCommand(&fsm.CommitPartitions{Results: []*wire.Results{{
						Run: run, Kind: wire.Kind_KIND_SPLIT, Node: string(node), Session: home.snap().Node(node).Session,
						Partition: []uint32{0}, Attempt: []uint32{attempt},
						Outcome: []byte{byte(sheaf.OutcomeLost)}, Failure: []byte{0}, ExitCode: []int32{0}, StartedMs: []int64{0},
						DurationMs: []uint32{0}, CpuMs: []uint32{0}, PeakMemoryKib: []uint32{0}, Digest: make([]byte, 32),
					}}}), nil)
			}
		})
		return
	}
	if !x.Manifest.Sealed {
		r.w.after(100, func() { r.replyListing(home, run, listing, attempt, nil) })
		return
	}
	var all []*fsm.Command
	for i, k := range x.Manifest.Chunks {
		all = append(all, fsm.NewCommand(&fsm.PutChunk{Chunk: r.chunk(x, i, k, run, attempt)}))
	}
	all = append(all, fsm.NewCommand(&fsm.SealManifest{Seal: manifestSeal(x, run, attempt)}))
	r.sendTo(home.region, func() { home.store(node, all) })
}

func (r *region) chunk(x *state.Run, i int, k state.Chunk, run string, attempt uint32) *wire.ManifestChunk {
	data, err := r.m.Store().Chunk(x, i)
	if err != nil {
		r.w.fail("region %s: %v", r.name, err)
	}
	return &wire.ManifestChunk{Run: run, SplitAttempt: attempt, Sequence: uint32(i), First: k.First, Count: k.Count, Data: data}
}

func manifestSeal(x *state.Run, run string, attempt uint32) *wire.ManifestSeal {
	m := x.Manifest
	return &wire.ManifestSeal{Run: run, SplitAttempt: attempt, Chunks: uint32(len(m.Chunks)), Partitions: m.Partitions, Root: m.Root[:]}
}

// store applies the parts of a manifest one after the other, in the present session of a node.
func (l *leader) store(node sheaf.NodeID, parts []*fsm.Command) {
	n := l.snap().Node(node)
	if len(parts) == 0 || !l.alive || n == nil {
		return
	}
	if k := parts[0].GetPutChunk().GetChunk(); k != nil {
		k.Node, k.Session = string(node), n.Session
	}
	if k := parts[0].GetSealManifest().GetSeal(); k != nil {
		k.Node, k.Session = string(node), n.Session
	}
	l.propose(parts[0], func(reply fsm.Reply) {
		if reply.Err == nil {
			l.store(node, parts[1:])
		}
	})
}

// split lists made-up files on a client.
func (n *node) split(run string, attempt uint32) {
	r := n.region.snap().Run(sheaf.RunID(run))
	delete(n.running, execution{run, wire.Kind_KIND_SPLIT, 0, attempt})
	if r == nil || n.region.leader == nil {
		return
	}
	w, first, root := n.region.w, r.FirstListed(), sha256.New()
	var all []*fsm.Command
	total := uint32(0)
	for i := range uint32(1 + w.rng.IntN(3)) {
		k := &wire.ManifestChunk{Run: run, SplitAttempt: attempt, Sequence: i, First: first + total, Count: uint32(1 + w.rng.IntN(6)),
			Data: fmt.Appendf(nil, "%s %d", run, w.rng.Uint64())}
		total += k.Count
		sum := sha256.Sum256(k.Data)
		root.Write(sum[:])
		all = append(all, fsm.NewCommand(&fsm.PutChunk{Chunk: k}))
	}
	seal := &wire.ManifestSeal{Run: run, SplitAttempt: attempt, Chunks: uint32(len(all)), Partitions: total, Root: root.Sum(nil)}
	n.region.leader.store(n.id, append(all, fsm.NewCommand(&fsm.SealManifest{Seal: seal})))
}

// copyFiles copies the list of files of a run from its home to its share, and begins again if the session ends.
func (s *session) copyFiles() {
	if s.closed || s.copying || s.book == nil {
		return
	}
	for r := range s.worker.snap().LiveRuns() {
		if !r.WaitsForFiles() || r.Share.Home != s.home.name {
			continue
		}
		s.copying = true
		s.up(func() {
			x := s.home.snap().Run(r.ID)
			if x == nil || x.Created != r.Share.Created {
				s.down(func() { s.copying = false })
				return
			}
			_ = link.SendManifest(s.home.m.Store(), x, s.worker.name, len(r.Manifest.Chunks), func(m *wire.PutManifestRequest) error {
				s.down(func() { s.handle(changeShare(r, &fsm.ChangeShare{Chunk: m.GetChunk(), Seal: m.GetSeal()})) })
				return nil
			})
			s.down(func() { s.copying = false })
		})
		return
	}
}

func changeShare(r *state.Run, c *fsm.ChangeShare) []*fsm.Command {
	c.Run, c.Created = string(r.ID), r.Share.Created
	return []*fsm.Command{{Body: &fsm.Command_ChangeShare{ChangeShare: c}}}
}
