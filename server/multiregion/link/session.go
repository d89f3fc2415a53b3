package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion/share"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// batchDelay is how long results are batched before they are sent. Between regions, a message costs more than its
	// contents.
	batchDelay = 100 * time.Millisecond
	// registerTimeout limits the registration. It is far below any sensible grace of a job.
	registerTimeout = 10 * time.Second
	// heartbeatInterval is the interval of reports about capacity. The home hears from this region at least that often.
	heartbeatInterval = 2 * time.Second
)

// errResync ends a session so that the next one reports to the home which outputs are left, and the level of the log.
var errResync = errors.New("the home needs the state of this region again")

// session is one session with a home region.
type session struct {
	*Links
	home         string
	logLevel     uint32 // as the home knows it
	cancel       context.CancelCauseFunc
	stream       grpc.BidiStreamingClient[wire.FromClient, wire.FromServer]
	reportDue    chan struct{} // of size 1: something may have to be reported
	heartbeatDue chan struct{} // of size 1: the home should learn the capacity immediately
	shareOpened  chan struct{} // of size 1: a new share may be missing its list of files

	outages *wire.Outages // as last reported; used only by runReports

	sendMu sync.Mutex // a stream has one sender at a time

	mu      sync.Mutex // guards the fields below
	ledger  *share.Ledger
	running []*wire.Executions
	deleted map[sheaf.RunID]bool // runs whose deletion is to be confirmed
}

// serve registers with a region and takes part in its runs until the session ends.
func (l *Links) serve(ctx context.Context, region string) error {
	snap := l.Store.Snapshot()
	conn, err := l.Federation.Connect(region)
	if err != nil {
		return err
	}
	home := wire.NewRegionsClient(conn)
	node := sheaf.RegionNode(l.Federation.Name())
	registerCtx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	resp, err := home.Register(registerCtx, &wire.RegisterRequest{BootId: snap.Cluster().ID, NotAccepted: l.Rejection(region) != nil})
	if err != nil {
		return fmt.Errorf("register with region %s: %w", region, err)
	}
	current := state.Home{Region: region, Cluster: resp.ClusterId, Epoch: resp.Epoch}
	snap = l.Store.Snapshot()
	if !share.Accepted(snap, current) {
		return fmt.Errorf(
			"region %s continues from a restored snapshot, or is another cluster than before: %w; "+
				"if that is intended, run `agent region accept %s` here",
			region, &NotAcceptedError{current}, region)
	}
	ctx, cancelSession := context.WithCancelCause(ctx)
	defer cancelSession(nil)
	err = l.runStream(ctx, cancelSession, home, current, share.NewLedger(region, node, resp.Session))
	if errors.Is(context.Cause(ctx), errResync) {
		return errResync
	}
	return err
}

// runStream opens the stream of a session, and serves it until it ends.
func (l *Links) runStream(
	ctx context.Context, cancelSession context.CancelCauseFunc, home wire.RegionsClient, accepted state.Home, ledger *share.Ledger,
) error {
	region := accepted.Region
	g, ctx := errgroup.WithContext(ctx)
	stream, err := home.Session(ctx)
	if err != nil {
		return fmt.Errorf("open a session with region %s: %w", region, err)
	}
	s := &session{
		Links: l, home: region, cancel: cancelSession, stream: stream,
		reportDue: make(chan struct{}, 1), heartbeatDue: make(chan struct{}, 1), shareOpened: make(chan struct{}, 1),
		ledger: ledger, deleted: map[sheaf.RunID]bool{},
	}
	l.add(region, s) // before the state is read, so that no change is missed
	defer l.remove(region)
	snap := l.Store.Snapshot()
	s.logLevel = snap.Level()
	if err := s.send(&wire.FromClient{Body: &wire.FromClient_Hello{Hello: s.ledger.Hello(snap, snap.Cluster().ID)}}); err != nil {
		return err
	}
	first, err := stream.Recv()
	if err != nil {
		return fmt.Errorf("open a session with region %s: %w", region, err)
	}
	w := first.GetWelcome()
	if w == nil {
		return fmt.Errorf("region %s did not begin its session with a welcome", region)
	}
	if err := s.applyAll(ctx, func(snap *state.Snapshot) []*fsm.Command { return s.ledger.Welcome(snap, w) }); err != nil {
		return err
	}
	l.Logger.Info("taking part in the runs of another region", "region", region)
	s.wake()
	wait.Notify(s.heartbeatDue)
	g.Go(func() error { return s.receive(ctx, accepted) })
	g.Go(func() error { return s.runReports(ctx) })
	g.Go(func() error { return s.copyManifests(ctx, home) })
	return g.Wait()
}

func (s *session) wake() { wait.Notify(s.reportDue) }

func (s *session) send(m *wire.FromClient) error {
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	return s.stream.Send(m)
}

// applyAll applies the commands that the ledger returns for the present state.
func (s *session) applyAll(ctx context.Context, decide func(*state.Snapshot) []*fsm.Command) error {
	s.mu.Lock()
	commands := decide(s.Store.Snapshot())
	s.mu.Unlock()
	for _, c := range commands {
		if err := control.IgnoreStale(s.apply(ctx, c)); err != nil { // the run may have been deleted meanwhile
			return err
		}
	}
	return nil
}

// receive handles the messages of the home in order.
func (s *session) receive(ctx context.Context, home state.Home) error {
	for {
		m, err := s.stream.Recv()
		if err != nil {
			return fmt.Errorf("session with region %s: %w", s.home, err)
		}
		if err := s.handle(ctx, home, m); err != nil {
			return err
		}
	}
}

func (s *session) handle(ctx context.Context, home state.Home, m *wire.FromServer) error {
	switch b := m.Body.(type) {
	case *wire.FromServer_Run:
		return s.open(ctx, home, b.Run)
	case *wire.FromServer_Assign:
		defer s.wake()
		if err := s.applyAll(ctx, func(snap *state.Snapshot) []*fsm.Command { return s.ledger.Assign(snap, b.Assign) }); err != nil {
			return err
		}
		return s.adjust(ctx, b.Assign.Run)
	case *wire.FromServer_Kill:
		return s.applyAll(ctx, func(snap *state.Snapshot) []*fsm.Command { return s.ledger.Drop(snap, b.Kill) })
	case *wire.FromServer_Answers:
		return s.applyAll(ctx, func(snap *state.Snapshot) []*fsm.Command { return s.ledger.HandleVerdicts(snap, b.Answers) })
	case *wire.FromServer_TakeBack:
		return s.retract(ctx, b.TakeBack)
	case *wire.FromServer_End:
		if err := s.applyAll(ctx, func(snap *state.Snapshot) []*fsm.Command { return s.ledger.End(snap, b.End) }); err != nil {
			return err
		}
		if b.End.Delete || b.End.Unknown {
			s.mu.Lock()
			s.deleted[sheaf.RunID(b.End.Run)] = true
			s.mu.Unlock()
			s.wake()
		}
	}
	return nil // leases and requests to copy outputs are for clients
}

// retract returns partitions that have not started to the home. None may be placed until they are dropped: it could start, and would
// run twice.
func (s *session) retract(ctx context.Context, request *wire.TakeBack) error {
	if r := s.Store.Snapshot().Run(sheaf.RunID(request.Run)); r != nil && r.Share != nil && r.Share.Home == s.home {
		defer s.Queues.Recall(ctx, r.ID, int(request.Most))()
	}
	var retracted *wire.TakenBack
	if err := s.Planner.BetweenPlans(func() error {
		return s.applyAll(ctx, func(snap *state.Snapshot) (all []*fsm.Command) {
			retracted, all = s.ledger.Retract(snap, request)
			return all
		})
	}); err != nil {
		return err
	}
	return s.send(&wire.FromClient{Body: &wire.FromClient_TakenBack{TakenBack: retracted}})
}

// open creates the share of a run of the home.
func (s *session) open(ctx context.Context, home state.Home, spec *wire.RunSpec) error {
	origin := &fsm.Share{Home: home.Region, Cluster: home.Cluster, Epoch: home.Epoch, Created: spec.Created}
	if spec.SplitAttempt > 0 {
		origin.Partitions, origin.Manifest = spec.Partitions, spec.ManifestDigest
	}
	s.mu.Lock()
	c := s.ledger.Open(spec, origin)
	s.mu.Unlock()
	var logErr error
	rejection := s.admit(home.Region, sheaf.RunID(spec.Run), sheaf.RunID(spec.Run), spec.JobJson, func() error {
		if err := level.CheckFloor("region "+home.Region, spec.Level); err != nil {
			return err
		}
		reply, err := s.Log.Apply(ctx, c)
		// These classes are rejections before the command was logged, for example because the level is too low.
		if class := sheaf.ClassOf(err); class != sheaf.Conflict && class != sheaf.TooLarge {
			logErr = err
		}
		return cmp.Or(err, reply.Err)
	})
	if logErr != nil {
		return fmt.Errorf("begin a share of run %s: %w", spec.Run, logErr)
	}
	s.mu.Lock()
	s.ledger.Opened(spec, origin, rejection)
	s.mu.Unlock()
	s.wake()
	wait.Notify(s.heartbeatDue)
	wait.Notify(s.shareOpened)
	return s.adjust(ctx, spec.Run)
}

// adjust gives a share the priority of its run, and pauses or resumes it.
func (s *session) adjust(ctx context.Context, run string) error {
	return s.applyAll(ctx, func(snap *state.Snapshot) []*fsm.Command { return s.ledger.Adjust(snap, sheaf.RunID(run)) })
}

// started queues a report about executions that have started, with the attempts of the home.
func (s *session) started(e *wire.Executions) {
	translated := &wire.Executions{Run: e.Run, Generation: e.Generation}
	for i, first := range e.First {
		translated.First, translated.Count, translated.Attempt = append(translated.First, first), append(translated.Count, e.Count[i]),
			append(translated.Attempt, wire.AtHome(e.Attempt[i]))
	}
	s.mu.Lock()
	s.running = append(s.running, translated)
	s.mu.Unlock()
	s.wake()
}

// runReports sends what has ended, and regularly how much this region can take.
func (s *session) runReports(ctx context.Context) error {
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for sequence := uint64(1); ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
			if err := s.heartbeat(ctx, sequence); err != nil {
				return err
			}
			sequence++
		case <-s.heartbeatDue:
			if err := s.heartbeat(ctx, sequence); err != nil {
				return err
			}
			sequence++
		case <-s.reportDue:
			if err := s.reportEnded(); err != nil {
				return err
			}
			if err := wait.Sleep(ctx, batchDelay); err != nil {
				return err
			}
		}
	}
}

// reportEnded sends everything that the home does not know yet.
func (s *session) reportEnded() error {
	snap := s.Store.Snapshot()
	var out []*wire.FromClient
	s.mu.Lock()
	for _, e := range s.running {
		out = append(out, &wire.FromClient{Body: &wire.FromClient_Running{Running: e}})
	}
	s.running = nil
	for _, p := range s.ledger.Rejections(snap) {
		out = append(out, &wire.FromClient{Body: &wire.FromClient_Prepared{Prepared: p}})
	}
	for _, run := range s.ledger.Runs() {
		for _, p := range s.ledger.Warnings(snap, run) {
			out = append(out, &wire.FromClient{Body: &wire.FromClient_Prepared{Prepared: p}})
		}
		if x := s.ledger.Ended(snap, run); x != nil {
			out = append(out, &wire.FromClient{Body: &wire.FromClient_Results{Results: x}})
			if len(x.Partition) == share.MaxResults {
				s.wake() // there may be more
			}
		}
	}
	var deleted []string
	for run := range s.deleted {
		if snap.Run(run) == nil && snap.Tombstone(run) == nil {
			deleted = append(deleted, string(run))
			delete(s.deleted, run)
		}
	}
	s.mu.Unlock()
	if len(deleted) > 0 {
		out = append(out, &wire.FromClient{Body: &wire.FromClient_Deleted{Deleted: &wire.Deleted{Runs: deleted}}})
	}
	for _, m := range out {
		if err := s.send(m); err != nil {
			return errors.Join(errors.New("report to region "+s.home), err)
		}
	}
	return nil
}

// heartbeat reports how much of each share this region can run, and which outputs it cannot reach.
func (s *session) heartbeat(ctx context.Context, sequence uint64) error {
	snap := s.Store.Snapshot()
	if lost := s.ledger.Lost(snap); len(lost) > 0 || snap.Level() != s.logLevel {
		if err := s.applyAll(ctx, func(*state.Snapshot) []*fsm.Command { return lost }); err != nil {
			return err
		}
		s.cancel(errResync)
		return errResync
	}
	p := &wire.Pulse{Sequence: sequence}
	if outages := s.ledger.Outages(snap); s.outages == nil || !proto.Equal(outages, s.outages) {
		p.Outages, s.outages = outages, outages
	}
	for r := range snap.LiveRuns() {
		if r.Share != nil && r.Share.Home == s.home && r.Share.Lists == "" {
			report := s.Placement.Capacity(snap, r)
			p.Runs = append(p.Runs, report)
			p.Rate += report.Rate
			if report.Slots > 0 {
				continue
			}
			report.Blocked = s.Placement.Blocked(r.ID)
			if reason := s.Placement.Infeasible(r.ID); reason != "" {
				s.mu.Lock()
				s.ledger.Reject(r.ID, reason)
				s.mu.Unlock()
				s.wake()
			}
		}
	}
	return s.send(&wire.FromClient{Body: &wire.FromClient_Pulse{Pulse: p}})
}
