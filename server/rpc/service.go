package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxNodeJSON is the maximum size of a client's description of itself. With its envelope it fits in a command.
const maxNodeJSON = 48 << 10

// Service handles the requests of clients. It has no per-term state, and looks up the current term's hub for each call.
type Service struct {
	wire.UnimplementedServersServer
	region        string
	leaderHub     func() (*Hub, error)
	awaitElection func(context.Context)
	leaderTerm    func() uint64
	store         *state.Store

	keys Keys

	registrationLocks *nodeLocks
}

// NewService returns the service. leaderHub returns the hub while this server leads, and otherwise an error that names the leader.
// awaitElection waits a few seconds at most for an election to end. leaderTerm returns the term of the leader, or 0 without one. keys
// returns the keys for secrets.
func NewService(region string, leaderHub func() (*Hub, error), awaitElection func(context.Context), leaderTerm func() uint64,
	store *state.Store, keys Keys) *Service {
	return &Service{region: region, leaderHub: leaderHub, awaitElection: awaitElection, leaderTerm: leaderTerm, store: store, keys: keys,
		registrationLocks: newNodeLocks()}
}

// LeaderTerm lets a client whose leader is silent find out whether it was replaced.
func (s *Service) LeaderTerm(context.Context, *wire.LeaderTermRequest) (*wire.LeaderTermResponse, error) {
	return &wire.LeaderTermResponse{Term: s.leaderTerm()}, nil
}

// Register registers a node and starts its next session. During an election the call waits: a client that is turned away dials again
// and again, and a thousand of them take the CPUs that the election needs.
func (s *Service) Register(ctx context.Context, req *wire.RegisterRequest) (*wire.RegisterResponse, error) {
	s.awaitElection(ctx)
	resp, err := s.register(ctx, req)
	return resp, unaryStatus(ctx, err)
}

func (s *Service) register(ctx context.Context, req *wire.RegisterRequest) (*wire.RegisterResponse, error) {
	h, err := s.leaderHub()
	if err != nil {
		return nil, err
	}
	if len(req.NodeJson) > maxNodeJSON {
		return nil, sheaf.TooLarge.Errorf("the node's description has %d bytes", len(req.NodeJson)).WithField("node").
			WithLimitf("%d bytes", maxNodeJSON).WithHint("remove some of its attributes")
	}
	var n sheaf.Node
	if err := json.Unmarshal(req.NodeJson, &n); err != nil {
		return nil, sheaf.Invalid.New("the node's description cannot be read").WithCause(err).WithField("node")
	}
	if err := sheaf.CheckName("node", string(n.ID)); err != nil {
		return nil, err
	}
	cluster := h.Snapshot().Cluster()
	if req.ClusterId != "" && req.ClusterId != cluster.ID {
		return nil, sheaf.Denied.Errorf("the node belongs to cluster %s, but this is cluster %s", req.ClusterId, cluster.ID).
			WithField("data_dir").WithHint("use a separate data directory for this cluster")
	}
	if n.Region != s.region {
		return nil, sheaf.Denied.Errorf("the node is in region %q, but this server is in region %q", n.Region, s.region).WithField("region")
	}
	defer s.registrationLocks.lock(n.ID)()
	if err := authorizeRegistration(ctx, h.Snapshot(), &n); err != nil {
		return nil, err
	}
	if err := level.CheckFloor("client "+n.Name, level.ForNode(n.Attributes)); err != nil {
		return nil, err
	}
	if h.Federation != "" {
		n.Attributes = sheaf.InFederation(n.Attributes, h.Federation)
		if req.NodeJson, err = json.Marshal(n); err != nil {
			return nil, fmt.Errorf("describe node %s: %w", n.ID, err)
		}
	}
	command, err := registration(ctx, h.Snapshot(), &n, req)
	if err != nil {
		return nil, err
	}
	old := h.Snapshot().Node(n.ID)
	if h.hasOtherBoot(n.ID, req.BootId) {
		if hasMoved(old, &n) && req.LastSession == old.Session {
			h.markCopied(n.ID)
		}
		return nil, sheaf.Conflict.Errorf("another agent runs with this node's identity, %s: was the data directory copied?", n.ID).
			WithField("data_dir").WithHint("give this agent an empty data directory")
	}
	if err := checkStaleCopy(old, &n, req); err != nil {
		return nil, err
	}
	now := time.Now()
	reply, err := h.propose(ctx, fsm.NewCommand(command))
	if err != nil {
		return nil, fmt.Errorf("register node %s: %w", n.ID, err)
	}
	if isStaleCopy(old, req) {
		h.Logger.Warn("a node runs from an older copy of its data directory: checking for missing outputs", "node", n.ID,
			"name", n.Name)
		h.requireOutputCheck(n.ID)
	}
	h.Renew(n.ID, now)
	h.CloseOutdated(n.ID)
	return &wire.RegisterResponse{Session: reply.Session, ClusterId: cluster.ID}, nil
}

// Session carries a node's work until the stream or the term ends.
func (s *Service) Session(st grpc.BidiStreamingServer[wire.FromClient, wire.FromServer]) error {
	h, err := s.leaderHub()
	if err == nil {
		err = h.Serve(st)
	}
	return toStatus(err, st.SetTrailer)
}

// PutManifest stores the chunks of a manifest, in order, and its seal. It acknowledges each chunk once it is
// committed.
func (s *Service) PutManifest(st grpc.BidiStreamingServer[wire.PutManifestRequest, wire.PutManifestResponse]) error {
	return toStatus(s.putManifest(st), st.SetTrailer)
}

func (s *Service) putManifest(st grpc.BidiStreamingServer[wire.PutManifestRequest, wire.PutManifestResponse]) error {
	h, err := s.leaderHub()
	if err != nil {
		return err
	}
	for {
		req, err := st.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		c := &fsm.Command{}
		switch b := req.Body.(type) {
		case *wire.PutManifestRequest_Chunk:
			if len(b.Chunk.GetData()) > state.MaxChunk {
				return sheaf.TooLarge.Errorf("a chunk has %d bytes", len(b.Chunk.GetData())).WithLimitf("%d bytes", state.MaxChunk)
			}
			if b.Chunk.GetSplitAttempt() == state.RowsAttempt {
				return sheaf.Denied.New("only servers write the rows of a run")
			}
			if err := authorizeNode(st.Context(), h.Snapshot(), sheaf.NodeID(b.Chunk.GetNode())); err != nil {
				return err
			}
			c.Body = &fsm.Command_PutChunk{PutChunk: &fsm.PutChunk{Chunk: b.Chunk}}
		case *wire.PutManifestRequest_Seal:
			if err := authorizeNode(st.Context(), h.Snapshot(), sheaf.NodeID(b.Seal.GetNode())); err != nil {
				return err
			}
			if r := h.Snapshot().Run(sheaf.RunID(b.Seal.GetRun())); r != nil && r.Split.Active && h.CheckListing != nil {
				if err := h.CheckListing(st.Context(), r); err != nil {
					return err
				}
			}
			h.Observer.Locality(b.Seal, req.Locality)
			c.Body = &fsm.Command_SealManifest{SealManifest: &fsm.SealManifest{Seal: b.Seal}}
		default:
			return sheaf.Unsupported.Errorf("unknown part of a manifest %T", req.Body)
		}
		reply, err := h.propose(st.Context(), c)
		switch reply.Verdict {
		case wire.Verdict_VERDICT_SUPERSEDED, wire.Verdict_VERDICT_CANCELLED:
			return status.Error(codes.Aborted, fmt.Sprint(err))
		case wire.Verdict_VERDICT_RESEND:
			return status.Error(codes.Unavailable, fmt.Sprint(err))
		}
		if err != nil {
			return fmt.Errorf("store the manifest: %w", err)
		}
		if err := st.Send(&wire.PutManifestResponse{Contiguous: reply.Contiguous, Sealed: reply.Sealed}); err != nil {
			return err
		}
	}
}

// ReadManifest returns the chunks in which the requested partitions begin, and the following chunks that only continue
// the last partition.
func (s *Service) ReadManifest(req *wire.ReadManifestRequest, st grpc.ServerStreamingServer[wire.ManifestChunk]) error {
	return toStatus(s.readManifest(req, st), st.SetTrailer)
}

func (s *Service) readManifest(req *wire.ReadManifestRequest, st grpc.ServerStreamingServer[wire.ManifestChunk]) error {
	if _, err := s.leaderHub(); err != nil {
		return err
	}
	snap := s.store.Snapshot()
	r := snap.Run(sheaf.RunID(req.Run))
	if err := authorizeRun(st.Context(), snap, r); err != nil {
		return err
	}
	if req.SplitAttempt == state.RowsAttempt {
		return s.readRows(r, req, st)
	}
	if r == nil || !r.Manifest.Sealed || r.Manifest.Attempt != req.SplitAttempt {
		return sheaf.NotFound.Errorf("run %s has no sealed manifest of split attempt %d", req.Run, req.SplitAttempt)
	}
	end := uint64(req.First) + uint64(req.Count)
	if req.Count == 0 || end > uint64(r.Manifest.Partitions) {
		return sheaf.Invalid.Errorf("partitions %d+%d of run %s, which has %d", req.First, req.Count, req.Run, r.Manifest.Partitions)
	}
	for seq := r.ChunkIndex(int(req.First)); seq < len(r.Manifest.Chunks); seq++ {
		k := r.Manifest.Chunks[seq]
		if uint64(k.First) >= end && k.Count > 0 {
			break
		}
		data, err := s.store.Chunk(r, seq)
		if err != nil {
			return err
		}
		if err := st.Send(&wire.ManifestChunk{Run: req.Run, SplitAttempt: req.SplitAttempt, Sequence: uint32(seq), First: k.First,
			Count: k.Count, Data: data}); err != nil {
			return err
		}
	}
	return nil
}

// SealResult is the point of no return of a merge.
func (s *Service) SealResult(ctx context.Context, req *wire.SealResultRequest) (*wire.SealResultResponse, error) {
	h, err := s.leaderHub()
	if err != nil {
		return nil, unaryStatus(ctx, err)
	}
	if err := authorizeNode(ctx, h.Snapshot(), sheaf.NodeID(req.Node)); err != nil {
		return nil, unaryStatus(ctx, err)
	}
	seal := h.AwaitSeal(ctx, req)
	if seal == nil {
		return &wire.SealResultResponse{Verdict: wire.Verdict_VERDICT_RESEND}, nil
	}
	reply, err := h.propose(ctx, fsm.NewCommand(seal))
	if reply.Verdict != wire.Verdict_VERDICT_UNKNOWN {
		return &wire.SealResultResponse{Verdict: reply.Verdict}, nil
	}
	if err != nil {
		return nil, unaryStatus(ctx, fmt.Errorf("seal the result: %w", err))
	}
	return &wire.SealResultResponse{}, nil
}
