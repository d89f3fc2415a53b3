package server

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/aclsync"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/server/multiregion/link"
	"github.com/sheaf-run/agent/server/multiregion/relay"
	"github.com/sheaf-run/agent/server/rpc"
	"github.com/sheaf-run/agent/sheaf"
)

// replicationTimeout limits how long a change of shared rules waits until all regions have it. Together with the write it stays
// below five seconds.
const replicationTimeout = 3 * time.Second

// federationState is the server's part in a federation.
type federationState struct {
	federation *federation.Federation // nil without one
	peers      link.Federation        // the same; an untyped nil without one
	admission  link.Admission

	// One of these is set while this server leads a region of a federation.
	publisher atomic.Pointer[aclsync.Publisher]
	follower  atomic.Pointer[aclsync.Follower]
}

// Federate makes the server part of a federation, and offers its services to the other regions. Call it before Run.
func (s *Server) Federate(f *federation.Federation) {
	s.regions.federation, s.regions.peers = f, f
	wire.RegisterRegionsServer(f, regionService{server: s})
	wire.RegisterNodesServer(f, &relay.Region{Snapshot: s.store.Snapshot, Node: s.Node})
}

// SetAdmission sets which regions may send work to this one. By default all may. Call it before Run.
func (s *Server) SetAdmission(a link.Admission) { s.regions.admission = a }

// CheckShare returns an error if another region may not send work in a namespace.
func (s *Server) CheckShare(home, namespace string) error {
	if err := s.regions.admission.Check(home, namespace); err != nil {
		return err
	}
	if n := s.store.Snapshot().Namespace(namespace); n == nil || n.Closed {
		return sheaf.Invalid.Errorf("there is no namespace %q", namespace).WithField("namespace")
	}
	return nil
}

// connectRegion returns the connection to the outputs of another region.
func (s *Server) connectRegion(region string) (wire.NodesClient, error) {
	if s.regions.federation == nil {
		return nil, sheaf.Unavailable.Errorf("outputs are stored in region %q, and this server belongs to no federation", region).
			WithHint("add the federation block to its configuration again")
	}
	conn, err := s.regions.federation.Connect(region)
	if err != nil {
		return nil, err
	}
	return wire.NewNodesClient(conn), nil
}

// regionService serves calls of other regions.
type regionService struct {
	wire.UnimplementedRegionsServer
	server *Server
}

// FollowAccess sends the access rules of this region to another one, if this region is authoritative.
func (r regionService) FollowAccess(stream grpc.BidiStreamingServer[wire.AccessFollower, wire.AccessUpdate]) error {
	ctx := stream.Context()
	region, _ := federation.Caller(ctx)
	err := r.server.VerifyRead(ctx)
	if err == nil {
		if p := r.server.regions.publisher.Load(); p != nil {
			err = p.Serve(region, stream)
		} else {
			err = sheaf.Unavailable.New("this server does not lead the authoritative region").WithHint(sheaf.HintTryAgain)
		}
	}
	return rpc.Status(ctx, err)
}

// Register registers a region that runs partitions for this one.
func (r regionService) Register(ctx context.Context, req *wire.RegisterRequest) (*wire.RegisterResponse, error) {
	region, _ := federation.Caller(ctx)
	hub, err := r.server.currentHub()
	if err != nil {
		return nil, rpc.Status(ctx, err)
	}
	resp, err := hub.RegisterRegion(ctx, region, req)
	if t := r.server.term.Load(); t != nil && err == nil && req.GetNotAccepted() {
		t.Regions.SetNotAccepted(region)
	}
	return resp, rpc.Status(ctx, err)
}

// Session carries the work of such a region until the stream or the term ends.
func (r regionService) Session(st grpc.BidiStreamingServer[wire.FromClient, wire.FromServer]) error {
	region, _ := federation.Caller(st.Context())
	hub, err := r.server.currentHub()
	if err == nil {
		err = hub.ServeRegion(st, region)
	}
	return rpc.Status(st.Context(), err)
}

// CopyManifest sends the list of a run's files to a region that runs partitions of it.
func (r regionService) CopyManifest(req *wire.CopyManifestRequest, st grpc.ServerStreamingServer[wire.PutManifestRequest]) error {
	err := r.server.VerifyRead(st.Context())
	if err == nil {
		run := r.server.store.Snapshot().Run(sheaf.RunID(req.Run))
		region, _ := federation.Caller(st.Context())
		if run == nil || run.Spread == nil || run.Created != req.Created || !run.ListsRegion(region) {
			err = sheaf.NotFound.New("there is no run " + req.Run + " over several regions")
		} else {
			err = link.SendManifest(r.server.store, run, region, int(req.First), st.Send)
		}
	}
	return rpc.Status(st.Context(), err)
}

// ListInputs lists inputs for a run of the calling region.
func (r regionService) ListInputs(req *wire.ListInputsRequest, st grpc.ServerStreamingServer[wire.PutManifestRequest]) error {
	region, _ := federation.Caller(st.Context())
	t, err := r.server.currentTerm()
	if err == nil {
		err = t.Links.List(st.Context(), region, req, st.Send)
	}
	return rpc.Status(st.Context(), err)
}

// ReadFromHome sends a part of an upload or a result to a region whose share names it.
func (r regionService) ReadFromHome(req *wire.HomeInput, st grpc.ServerStreamingServer[wire.FilePiece]) error {
	region, _ := federation.Caller(st.Context())
	t, err := r.server.currentTerm()
	if err == nil {
		home := relay.Home{Snapshot: t.Snapshot(), Node: r.server.Node, Planned: t.Lister.Planned}
		err = home.Read(st.Context(), region, req, st.Send)
	}
	return rpc.Status(st.Context(), err)
}

// replicateACLs keeps the access rules of all regions the same, while this server leads its region.
func (s *Server) replicateACLs(ctx context.Context, t *leader.Term) {
	apply := func(ctx context.Context, c *fsm.FollowAccess) error {
		_, err := t.Propose(ctx, c)
		return err
	}
	f := s.regions.federation
	if f != nil && f.Authoritative() != f.Name() {
		follower := &aclsync.Follower{
			Region: f.Authoritative(), ACL: s.config.ACL, Snapshot: s.store.Snapshot, Apply: apply,
			Connect: f.Connect, Changed: f.Changed, Logger: s.config.Logger,
		}
		s.regions.follower.Store(follower)
		defer s.regions.follower.Store(nil)
		_ = follower.Run(ctx) // ends only with ctx
		return
	}
	for s.store.Snapshot().Authority() != "" { // the configuration has changed
		err := apply(ctx, &fsm.FollowAccess{})
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			s.config.Logger.Info("this region writes its own policies, namespaces and global tokens from now on")
			break
		}
		s.config.Logger.Warn("cannot stop following the access rules of another region", "error", err)
		if wait.Sleep(ctx, control.RetryDelay) != nil {
			return
		}
	}
	if f != nil {
		s.regions.publisher.Store(aclsync.NewPublisher(ctx, s.store.Snapshot, s.config.ACL))
		defer s.regions.publisher.Store(nil)
		<-ctx.Done()
	}
}

// awaitReplication waits until all shared rules are in force in every region that can be reached, and returns the names of
// the regions that do not have them yet. It does nothing outside of the authoritative region.
func (s *Server) awaitReplication(ctx context.Context) (behind []string) {
	p := s.regions.publisher.Load()
	if p == nil {
		return nil
	}
	index := s.store.Snapshot().Index()
	timeout := time.NewTimer(replicationTimeout)
	defer timeout.Stop()
	for {
		applied, known := p.Changed(), s.regions.federation.Changed()
		pending := false
		behind = nil
		for _, r := range s.regions.federation.List() {
			if !r.Self && !p.Applied(r.Name, index) {
				behind = append(behind, r.Name)
				pending = pending || r.Reachable
			}
		}
		if !pending {
			return behind
		}
		select {
		case <-applied:
		case <-known:
		case <-timeout.C:
			return behind
		case <-ctx.Done():
			return behind
		}
	}
}

// AuthoritativeRegion returns the name of the authoritative region if that is another one, or "".
func (s *Server) AuthoritativeRegion() string {
	if f := s.regions.federation; f != nil && f.Authoritative() != f.Name() {
		return f.Authoritative()
	}
	return ""
}

// ReplicationProblem returns why this region does not follow the authoritative one. Only the leader knows it.
func (s *Server) ReplicationProblem() aclsync.Problem {
	if f := s.regions.follower.Load(); f != nil {
		return f.Problem()
	}
	return aclsync.Problem{}
}
