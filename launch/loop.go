package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// pollInterval is how often the demand is read. It is most of the time from a submission to a launch.
	pollInterval = 250 * time.Millisecond
	// heartbeat is how often an unchanged report is repeated.
	heartbeat = 30 * time.Second
	// requestTimeout bounds a request to the servers.
	requestTimeout = 30 * time.Second
	// lastReportTimeout bounds the last report, which delays the exit.
	lastReportTimeout = 2 * time.Second
	// callTimeout bounds a call of the launcher. Clouds take minutes to create a machine.
	callTimeout = 10 * time.Minute
	// defaultMaxFailures rides out an outage of a minute, and bounds what a broken image costs.
	defaultMaxFailures = 5
)

// Loop keeps a stored pool supplied with nodes. Set its fields before use.
type Loop struct {
	Client *api.Client
	Pool   string
	// NewLauncher is called at the start, and whenever the pool was applied again.
	NewLauncher func(sheaf.PoolStatus) (Launcher, error)
	// OnEvent is called from the goroutine of Run.
	OnEvent func(Event)
	// MaxFailures is how many launches may fail in a row before the loop pauses; default: 5.
	MaxFailures int
	// Exclusive says that nobody else starts nodes of the pool. Those of unknown launches are then gone, and do not count.
	Exclusive bool

	ledger   ledger
	launcher Launcher
	reported time.Time
	warning  string // the last error of the servers
}

// startResult is the result of a call of Start.
type startResult struct {
	round int
	name  string
	err   error
}

// Run returns nil when ctx is done, and leaves all launches as they are. It fails if its first read of the pool or of the launches does,
// if it loses its permissions, or if the pool is deleted: then it cancels the queued launches.
func (l *Loop) Run(ctx context.Context) error {
	l.ledger = ledger{maxFailures: cmp.Or(l.MaxFailures, defaultMaxFailures), emit: l.OnEvent, launches: map[string]*entry{},
		changed: time.Now()}
	defer l.reportStop(ctx)
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan startResult, maxStarting)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		starts, err := l.reconcile(ctx)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the error is that of ctx
		}
		if err != nil {
			return err
		}
		launcher, round := l.launcher, l.ledger.round
		for range starts {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, callTimeout)
				defer cancel()
				name, err := launcher.Start(ctx)
				results <- startResult{round, name, err}
			})
		}
		select {
		case r := <-results:
			if ctx.Err() == nil {
				l.ledger.observeStart(time.Now(), r.round, r.name, r.err)
			}
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// reconcile reads the pool and, if that is due, the launches. It cancels those that are not needed, and returns how many to start.
func (l *Loop) reconcile(ctx context.Context) (starts int, err error) {
	first := l.launcher == nil
	request, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	pool, err := l.Client.Pool(request, l.Pool)
	if err == nil && (first || pool.Version != l.ledger.pool.Version) {
		if l.launcher, err = l.NewLauncher(pool); err != nil {
			return 0, err
		}
	}
	if l.Exclusive {
		pool.Nodes = slices.DeleteFunc(pool.Nodes, func(n sheaf.PoolMember) bool { return l.ledger.launches[n.Launch] == nil })
	}
	if err == nil {
		l.ledger.observePool(time.Now(), pool)
		l.reportKills(request)
		err = l.report(request, pool.Report)
	}
	if err != nil {
		return 0, l.serverError(ctx, err, first)
	}
	l.warning = ""
	if l.ledger.listDue(time.Now()) {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		list, err := l.launcher.List(call)
		if err != nil && (first || ctx.Err() != nil) {
			return 0, err
		}
		l.ledger.observeList(time.Now(), list, err)
		if err == nil {
			l.cancel(call, l.ledger.toCancel(time.Now()))
		}
		return 0, nil // the demand may be old by now
	}
	return l.ledger.toStart(time.Now()), nil
}

// serverError returns an error of the servers if it ends the loop, and otherwise reports it.
func (l *Loop) serverError(ctx context.Context, err error, first bool) error {
	class := sheaf.ClassOf(err)
	isForbidden := class == sheaf.Denied || class == sheaf.NoIdentity
	switch {
	case first || isForbidden || ctx.Err() != nil:
		return err
	case class == sheaf.NotFound:
		call, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		for _, e := range l.ledger.newestFirst() {
			if e.State != Running {
				l.cancel(call, []string{e.Name})
			}
		}
		return err
	case err.Error() != l.warning:
		l.warning = err.Error()
		l.OnEvent(Event{Kind: EventWarning, Message: fmt.Sprintf("read the demand: %v", err)})
	}
	return nil
}

func (l *Loop) cancel(ctx context.Context, names []string) {
	for _, name := range names {
		err := l.launcher.Cancel(ctx, name)
		if errors.Is(ctx.Err(), context.Canceled) { // the loop is stopping
			return
		}
		l.ledger.observeCancel(time.Now(), name, err)
	}
}

// reportKills reports the nodes that were killed for their memory, before others start and get their partitions.
func (l *Loop) reportKills(ctx context.Context) {
	for _, name := range l.ledger.oomKilled {
		_ = l.Client.ReportEnded(ctx, l.Pool, sheaf.EndedLaunch{Launch: name, IsOOMKilled: true}) // or else it counts as any other loss
	}
	l.ledger.oomKilled = nil
}

// report sends the launcher's report if the leader has another one, or may soon forget it.
func (l *Loop) report(ctx context.Context, known *sheaf.LauncherReport) error {
	report := l.ledger.report()
	if known != nil && *known == report && time.Since(l.reported) < heartbeat {
		return nil
	}
	l.reported = time.Now()
	return l.Client.ReportLauncher(ctx, l.Pool, report)
}

func (l *Loop) reportStop(ctx context.Context) {
	if l.reported.IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastReportTimeout)
	defer cancel()
	_ = l.Client.ReportLauncher(ctx, l.Pool, sheaf.LauncherReport{Stopped: true}) // or else the last report expires
}
