package aclsync

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxChangeBytes is the size at which a message is sent. With one more rule it still fits into an entry of the log.
const maxChangeBytes = 8 << 10

// Publisher sends the rules of the authoritative region to the regions that follow it. It belongs to one term of the
// leader.
type Publisher struct {
	snapshot func() *state.Snapshot
	acl      bool
	termCtx  context.Context //nolint:containedctx // of the term: the streams must end with it

	mu      sync.Mutex
	streams map[string]*progress // by region
	changed chan struct{}        // closed and replaced when a region makes progress
}

// progress is the last index that a region has applied.
type progress struct{ applied uint64 }

// NewPublisher returns the publisher of a term, which ends with ctx. acl is set if this region checks tokens.
func NewPublisher(ctx context.Context, snapshot func() *state.Snapshot, acl bool) *Publisher {
	return &Publisher{snapshot: snapshot, acl: acl, termCtx: ctx, streams: map[string]*progress{}, changed: make(chan struct{})}
}

// Applied reports whether all rules up to an index are in force in a region, or the region does not replicate them.
func (p *Publisher) Applied(region string, index uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.streams[region]
	return s != nil && s.applied >= index
}

// Changed returns a channel that is closed when Applied may have changed.
func (p *Publisher) Changed() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changed
}

func (p *Publisher) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	close(p.changed)
	p.changed = make(chan struct{})
}

// Serve sends the rules to a region, and then all their changes, until the stream or the term ends.
func (p *Publisher) Serve(region string, stream grpc.BidiStreamingServer[wire.AccessFollower, wire.AccessUpdate]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	known, err := parseHello(first)
	if err != nil {
		return err
	}
	prog := new(progress)
	p.update(func() { p.streams[region] = prog })
	defer p.update(func() {
		if p.streams[region] == prog {
			delete(p.streams, region)
		}
	})
	recvErr := make(chan error, 1)
	go func() { // ends with the stream
		for {
			m, err := stream.Recv()
			if err != nil {
				recvErr <- err
				return
			}
			p.update(func() { prog.applied = m.Applied })
		}
	}()
	for {
		snap := p.snapshot()
		for _, changes := range known.diff(snap) {
			if err := stream.Send(p.message(snap, changes, 0)); err != nil {
				return err
			}
		}
		if err := stream.Send(p.message(snap, nil, snap.Index())); err != nil {
			return err
		}
		select {
		case <-snap.WatchPolicies():
		case <-snap.WatchNamespaces():
		case <-snap.WatchTokens():
		case <-snap.Abandoned():
		case err := <-recvErr:
			return err
		case <-p.termCtx.Done():
			return sheaf.Unavailable.New("this server no longer leads the authoritative region").WithHint(sheaf.HintTryAgain)
		}
	}
}

func (p *Publisher) message(snap *state.Snapshot, changes *wire.AccessChanges, index uint64) *wire.AccessUpdate {
	return &wire.AccessUpdate{Cluster: snap.Cluster().ID, Predecessor: snap.Predecessor(), Acl: p.acl, Changes: changes, Index: index}
}

// replica holds the rules that a region has, by kind and name.
type replica map[string]rule

type rule struct {
	row    any // nil if only the digest is known
	digest digest
}

// parseHello returns the rules that a region reports.
func parseHello(m *wire.AccessFollower) (replica, error) {
	if len(m.Digests) != len(m.Names)*len(digest{}) {
		return nil, sheaf.Invalid.New("the digests do not match the names of the rules")
	}
	known := make(replica, len(m.Names))
	for i, name := range m.Names {
		known[name] = rule{digest: digest(m.Digests[i*len(digest{}):])}
	}
	return known, nil
}

// diff returns the changes that lead from the known rules to those of a snapshot, and records them as known.
func (c replica) diff(snap *state.Snapshot) []*wire.AccessChanges {
	changed, deleted := map[string]any{}, maps.Clone(c)
	for name, row := range sharedRules(snap) {
		delete(deleted, name)
		previous, known := c[name]
		if known && previous.row == row {
			continue // rows never change
		}
		current := rule{row, ruleDigest(row)}
		if !known || previous.digest != current.digest {
			changed[name] = row
		}
		c[name] = current
	}
	for name := range deleted {
		changed[name] = nil
		delete(c, name)
	}
	names := slices.SortedFunc(maps.Keys(changed), func(a, b string) int {
		return cmp.Or(cmp.Compare(rank(a, changed[a] == nil), rank(b, changed[b] == nil)), strings.Compare(a, b))
	})
	return pack(names, changed)
}

// changeOrder has the kinds of changes in the order of the fields of AccessChanges; - means deletions.
var changeOrder = []string{"-token", "policy", "namespace", "token", "-policy", "-namespace"}

func rank(name string, deleted bool) int {
	kind, _, _ := strings.Cut(name, "/")
	if deleted {
		kind = "-" + kind
	}
	return slices.Index(changeOrder, kind)
}

// pack divides changes into messages that fit into an entry of the log.
func pack(names []string, changed map[string]any) []*wire.AccessChanges {
	var all []*wire.AccessChanges
	size := maxChangeBytes
	for _, name := range names {
		if size >= maxChangeBytes {
			all, size = append(all, new(wire.AccessChanges)), 0
		}
		size += addChange(all[len(all)-1], name, changed[name])
	}
	return all
}

// addChange adds a change to a message, and returns its size. The row is nil if the rule was deleted.
func addChange(changes *wire.AccessChanges, name string, row any) int {
	if row != nil {
		m := ruleMessage(row)
		switch x := m.(type) {
		case *wire.SharedPolicy:
			changes.PutPolicies = append(changes.PutPolicies, x)
		case *wire.SharedNamespace:
			changes.PutNamespaces = append(changes.PutNamespaces, x)
		case *wire.SharedToken:
			changes.PutTokens = append(changes.PutTokens, x)
		}
		return proto.Size(m)
	}
	kind, name, _ := strings.Cut(name, "/")
	switch kind + "/" {
	case kindPolicy:
		changes.DeletePolicies = append(changes.DeletePolicies, name)
	case kindNamespace:
		changes.DeleteNamespaces = append(changes.DeleteNamespaces, name)
	case kindToken:
		changes.DeleteTokens = append(changes.DeleteTokens, name)
	}
	return len(name)
}
