package server

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// stripeBytes is how much of an upload goes to one node before the next one gets some. A small upload depends on one node, and
	// a large one is served by several.
	stripeBytes = 1 << 30
	// spaceTimeout bounds the wait for a node that does not report its free space.
	spaceTimeout = 5 * time.Second
	// packPiece is the size of a message with bytes of a pack: a quarter of a stream's window.
	packPiece = 256 << 10
)

// Pack is a piece of an upload.
type Pack struct {
	Digest [sha256.Size]byte
	Size   int64
}

// PutUpload creates the upload of these packs and returns its URL. If the namespace lacks packs, it instead returns for each the
// node that is to store it, and "" for the others. Packs on nodes that are down count as missing.
func (s *Server) PutUpload(ctx context.Context, namespace string, packs []Pack, indexes uint32) (string, []sheaf.NodeID, error) {
	t, err := s.currentTerm()
	if err != nil {
		return "", nil, err
	}
	snap := s.store.Snapshot()
	var digests []byte
	var missing []int
	for i, p := range packs {
		digests = append(digests, p.Digest[:]...)
		if _, n := snap.Pack(namespace, p.Digest[:]); n == nil || n.Status != sheaf.NodeReady {
			missing = append(missing, i)
		}
	}
	if len(missing) > 0 {
		if err := checkUploadQuota(snap, namespace, packs); err != nil {
			return "", nil, err
		}
		nodes, err := s.placePacks(ctx, snap, namespace, packs, missing)
		return "", nodes, err
	}
	url := state.NewUpload(namespace, digests, indexes).URL
	if u := snap.Upload(url); u != nil && t.Clock.NowMs()-u.UsedMs < state.UploadInterval.Milliseconds() {
		return url, nil, nil
	}
	_, err = s.write(ctx, &fsm.WriteUpload{Step: &fsm.WriteUpload_Put_{
		Put: &fsm.WriteUpload_Put{Namespace: namespace, Packs: digests, Indexes: indexes}}})
	return url, nil, err
}

// checkUploadQuota returns an error if the packs that a namespace does not have exceed its quota.
func checkUploadQuota(snap *state.Snapshot, namespace string, packs []Pack) error {
	var bytes int64
	for _, p := range packs {
		if r, _ := snap.Pack(namespace, p.Digest[:]); r == nil {
			bytes += p.Size
		}
	}
	if bytes == 0 {
		return nil
	}
	return snap.CheckStored(namespace, bytes)
}

// canStore reports whether a node accepts packs.
func canStore(n *state.Node) bool {
	return n.Placeable() && n.Transient == nil && slices.ContainsFunc(n.Sources, func(x sheaf.NodeSource) bool {
		return x.Scheme == "upload"
	})
}

// excludesAllNodes reports whether there are nodes, and none would accept packs even if it were ready. Waiting does not help then.
func excludesAllNodes(snap *state.Snapshot) bool {
	nodes := slices.Collect(snap.Nodes())
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(n *state.Node) bool {
		return n.Transient == nil && (n.Status != sheaf.NodeReady || n.Placeable())
	})
}

// nodeSpace is a node and its free bytes.
type nodeSpace struct {
	node  sheaf.NodeID
	bytes int64
}

// placePacks chooses the nodes for the missing packs.
func (s *Server) placePacks(ctx context.Context, snap *state.Snapshot, namespace string, packs []Pack,
	missing []int) ([]sheaf.NodeID, error) {
	var needed int64
	for _, i := range missing {
		needed += packs[i].Size
	}
	spaces, err := s.findSpace(ctx, snap, namespace, needed)
	if err != nil {
		return nil, err
	}
	var free int64
	for _, x := range spaces {
		free += x.bytes
	}
	nodes, current, stripe := make([]sheaf.NodeID, len(packs)), 0, int64(0)
	for _, i := range missing {
		for tried := 0; stripe >= stripeBytes || spaces[current].bytes < packs[i].Size; tried++ {
			if tried == len(spaces) {
				return nil, sheaf.TooLarge.Errorf("the upload needs %s, and the nodes have %s of free disk space",
					sheaf.Size(needed).Rounded(), sheaf.Size(free).Rounded()).WithField("upload").
					WithHint("delete finished runs with `agent job delete`, or upload fewer files")
			}
			current, stripe = (current+1)%len(spaces), 0
		}
		nodes[i] = spaces[current].node
		spaces[current].bytes -= packs[i].Size
		stripe += packs[i].Size
	}
	return nodes, nil
}

// findSpace queries nodes for their free space, until it has one for each stripe and enough in all. Each namespace has its own
// order of nodes, so that the versions of a directory stay together.
func (s *Server) findSpace(ctx context.Context, snap *state.Snapshot, namespace string, needed int64) (spaces []nodeSpace, err error) {
	candidates := slices.DeleteFunc(slices.Collect(snap.Nodes()), func(n *state.Node) bool { return !canStore(n) })
	if len(candidates) == 0 && excludesAllNodes(snap) {
		return nil, sheaf.Conflict.New("no node can store uploads: all are ineligible, draining or transient").
			WithHint("see `agent node list`; `agent node eligibility -enable NODE` admits one")
	}
	if t := s.term.Load(); t != nil {
		isUnreachable := func(n *state.Node) bool { return t.Prober.Status(&n.Node).Problem != "" }
		if reachable := slices.DeleteFunc(slices.Clone(candidates), isUnreachable); len(reachable) > 0 {
			candidates = reachable
		}
	}
	rank := func(n *state.Node) []byte {
		sum := sha256.Sum256([]byte(namespace + "/" + string(n.ID)))
		return sum[:]
	}
	slices.SortFunc(candidates, func(a, b *state.Node) int { return bytes.Compare(rank(a), rank(b)) })
	var usable int64
	for _, n := range candidates {
		if usable >= needed && int64(len(spaces))*stripeBytes >= needed {
			break
		}
		var free int64
		if free, err = s.freeSpace(ctx, n.ID); err == nil {
			spaces, usable = append(spaces, nodeSpace{n.ID, free}), usable+max(free-sheaf.MaxPackBytes, 0)
		}
	}
	if len(spaces) == 0 {
		return nil, sheaf.Unavailable.New("no node can store uploads: none is ready, eligible and of this version").WithCause(err).
			WithHint("see `agent node list`")
	}
	return spaces, nil
}

func (s *Server) freeSpace(ctx context.Context, node sheaf.NodeID) (int64, error) {
	conn, err := s.Node(node)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, spaceTimeout)
	defer cancel()
	reply, err := conn.Space(ctx, &wire.SpaceRequest{})
	return int64(reply.GetBytes()), err
}

// PutPack streams a pack to a node, and records it once it is durable there. Errors of the node have a gRPC status.
func (s *Server) PutPack(ctx context.Context, namespace string, p Pack, node sheaf.NodeID, content io.Reader) error {
	n := s.store.Snapshot().Node(node)
	if n == nil {
		return sheaf.Invalid.Errorf("node %q is not known", node).WithField("node").
			WithHint("use the node that PUT /v1/uploads returns for this pack")
	}
	if !canStore(n) {
		return sheaf.Unavailable.Errorf("node %s cannot store uploads", node).WithField("node").WithHint(sheaf.HintTryAgain)
	}
	conn, err := s.Node(node)
	if err != nil {
		return err
	}
	run := "pack-" + rand.Text()
	begin := &fsm.WriteUpload_BeginPack{Run: run, Namespace: namespace, Sha256: p.Digest[:], Size: uint64(p.Size)}
	if _, err := s.write(ctx, &fsm.WriteUpload{Step: &fsm.WriteUpload_BeginPack_{BeginPack: begin}}); err != nil {
		return err
	}
	reply, err := sendPack(ctx, conn, &wire.PackPiece{Run: run, Sha256: p.Digest[:], Size: uint64(p.Size)}, content)
	if err != nil {
		return err
	}
	// The node has the pack even if the caller has left, and will not send it again if this entry is logged.
	_, err = s.write(context.WithoutCancel(ctx), &fsm.WriteUpload{Step: &fsm.WriteUpload_CommitPack_{
		CommitPack: &fsm.WriteUpload_CommitPack{Run: run, Node: string(node), OutputDigest: reply.GetOutputDigest()}}})
	return err
}

func sendPack(ctx context.Context, conn wire.NodesClient, piece *wire.PackPiece, content io.Reader) (*wire.PutPackReply, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.PutPack(ctx)
	if err != nil {
		return nil, err
	}
	size := piece.Size
	buffer := make([]byte, min(size, packPiece))
	for left := size; left > 0; piece = new(wire.PackPiece) {
		piece.Data = buffer[:min(left, packPiece)]
		n, err := io.ReadFull(content, piece.Data)
		left -= uint64(n)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, sheaf.Invalid.Errorf("the body has %d bytes, but size is %d", size-left, size).WithField("size").
				WithHint("send the whole pack")
		}
		if err != nil {
			return nil, sheaf.Unavailable.New("cannot read the pack from the request").WithCause(err)
		}
		if err := stream.Send(piece); errors.Is(err, io.EOF) {
			break // the reply has the reason
		} else if err != nil {
			return nil, err
		}
	}
	return stream.CloseAndRecv()
}
