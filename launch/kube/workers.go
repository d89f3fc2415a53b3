package kube

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// pollInterval is how often the demand is read while there is some. Without any, a read blocks for up to maxIdleRead.
	pollInterval, maxIdleRead = 100 * time.Millisecond, 20 * time.Second
	// Pods are listed soon after a change, and then less and less often.
	minListInterval, maxListInterval = time.Second, 5 * time.Second
	// firstBatch is how many pods are created between two lists. Later batches double the pods, so that few lists are needed.
	firstBatch = 10
	// reportInterval is how often an unchanged report is repeated, and maxMessage bounds its text.
	reportInterval, maxMessage = 30 * time.Second, 1000
	// deadPodDelay is how long a pod may seem to run after its client is gone. Its machine may have died.
	deadPodDelay = 30 * time.Second
	// obstacleTimeout is how long Kubernetes may retry a container that it cannot create.
	obstacleTimeout = time.Minute
	// fetchDelay is how long a pod may try to download the agent until the user learns of it.
	fetchDelay = 30 * time.Second
	// eventsDelay is how long a pod may be pending without a reason until its events are read.
	eventsDelay = 10 * time.Second
)

// workers keeps the pool supplied with pods.
type workers struct {
	*template                        // of the pool's present version
	shapes    map[string]*shapeState // by shapeID
	pods      []podStatus            // that had not ended at the last list
	joined    map[string]time.Time   // when the node of each pod was last seen
	blocked   map[string]time.Time   // since when a container of each pod cannot be created
	ended     map[string]bool        // the pods whose end was handled
	draining  map[string]bool        // those that take no further work

	changed, nextList, nextChange, reported time.Time
	isListStale                             bool // pods were created since the last list
	hasWorked                               bool
}

func newWorkers(t *template) *workers {
	return &workers{template: t, shapes: map[string]*shapeState{}, joined: map[string]time.Time{}, ended: map[string]bool{},
		draining: map[string]bool{}, blocked: map[string]time.Time{}}
}

// supply returns when ctx is done, or the pods cannot work.
func (w *workers) supply(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx) // for the setups
	defer cancel()
	for wait.Sleep(ctx, pollInterval) == nil {
		pool, err := w.awaitDemand(ctx, w.idleTime())
		if err != nil && !isFinal(err) {
			w.bearOutage(ctx, err)
			continue
		}
		if err == nil {
			err = w.step(ctx, pool)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// idleTime returns how long there is nothing to do, unless a demand arises.
func (w *workers) idleTime() time.Duration {
	switch {
	case len(w.shapes) > 0 && len(w.pods) == 0 || w.isListStale || w.reported.IsZero():
		return 0
	case len(w.pods) > 0:
		return time.Until(w.nextList)
	}
	return maxIdleRead
}

// bearOutage waits after an error of the servers. It says nothing about the pods.
func (w *workers) bearOutage(ctx context.Context, err error) {
	if wait.Sleep(ctx, time.Second) == nil && w.reasons.add(err.Error()) {
		w.Say("read the demand: " + err.Error())
	}
	for name := range w.joined {
		w.joined[name] = time.Now()
	}
}

func (w *workers) step(ctx context.Context, pool sheaf.PoolStatus) (err error) {
	if !slices.Equal(pool.Launcher.Kubectl, w.first.Launcher.Kubectl) {
		return errOtherLauncher
	}
	if pool.Version != w.pool.Version {
		if w.template, err = w.newTemplate(pool); err != nil {
			return err
		}
	}
	w.observeNodes(pool)
	if err := w.updateShapes(ctx, pool); err != nil {
		return err
	}
	create, remove := w.makeRoom(ctx, pool)
	isListDue := (len(w.pods) > 0 || w.isListStale) && time.Now().After(w.nextList)
	if len(create)+len(remove) > 0 || isListDue {
		w.reconcile(ctx)
	}
	w.report(ctx, pool)
	return nil
}

func (w *workers) observeNodes(pool sheaf.PoolStatus) {
	for _, p := range w.pods {
		if !slices.ContainsFunc(pool.Nodes, func(n sheaf.PoolMember) bool { return n.Launch == p.name() }) {
			continue
		}
		if s := w.shapes[p.shape()]; s != nil && w.joined[p.name()].IsZero() {
			s.failures, w.hasWorked = 0, true
		}
		w.joined[p.name()] = time.Now()
	}
}

// makeRoom drains the busy pods that must leave. It returns the pods to create, and the idle ones to remove.
func (w *workers) makeRoom(ctx context.Context, pool sheaf.PoolStatus) (create map[string]int, remove []string) {
	if time.Now().Before(w.nextChange) {
		return nil, nil
	}
	create, surplus := plan(pool, w.pods, w.draining, func(id string) bool { return w.shapes[id].isReady() }, time.Now())
	for _, name := range surplus {
		if node := busyNode(pool, name); node == "" {
			remove = append(remove, name)
		} else if !w.draining[name] {
			w.draining[name] = w.drain(ctx, node) == nil
		}
	}
	return create, remove
}

// drain keeps further work off a node. A long run would otherwise never let it become idle.
func (w *workers) drain(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := w.Client.SetEligibility(ctx, node, false)
	return err
}

// reconcile lists the pods, and then changes them. Nothing is created without knowing what exists.
func (w *workers) reconcile(ctx context.Context) {
	pods, err := w.listPods(ctx, w.workerGroup())
	w.nextList = time.Now().Add(min(max(time.Since(w.changed)/4, minListInterval), maxListInterval))
	if err != nil {
		if isRejection(err) {
			w.sayWaiting(err.Error())
		}
		w.reasons.add(err.Error()) // the relay reports a broken connection
		w.nextChange = w.nextList
		return
	}
	pool, err := w.readPool(ctx) // the list may have taken long
	if err != nil || pool.Version != w.pool.Version {
		return // the next step handles both
	}
	w.observeNodes(pool)
	w.observePods(ctx, pods)
	create, remove := w.makeRoom(ctx, pool)
	if len(create)+len(remove) == 0 {
		return
	}
	w.changed, w.nextList, w.isListStale = time.Now(), time.Now(), true
	if len(remove) > 0 && w.remove(ctx, "pods", remove...) != nil {
		w.nextChange = time.Now().Add(retryDelay)
	}
	for id, count := range create {
		w.createPods(ctx, id, min(count, max(firstBatch, len(w.pods))))
	}
}

func (w *workers) createPods(ctx context.Context, id string, count int) {
	s := w.shapes[id]
	var err error
	for ; count > 0 && err == nil; count-- {
		err = w.create(ctx, w.newWorker(s.setup), nil)
	}
	if !isTransient(err) {
		s.refusedSince = time.Time{}
	}
	switch {
	case err == nil || ctx.Err() != nil:
	case isOverQuota(err):
		s.notBefore = time.Now().Add(retryDelay)
		w.sayWaiting(err.Error())
	case isTransient(err) && s.refusedSince.IsZero():
		s.refusedSince = time.Now()
	case isTransient(err) && time.Since(s.refusedSince) < transientTimeout: // other shapes do not wait for it
		s.notBefore = time.Now().Add(min(time.Since(s.refusedSince), retryDelay))
		if time.Since(s.refusedSince) > time.Second {
			w.sayWaiting(err.Error())
		}
	default:
		w.countFailure(id, fmt.Errorf("create a pod: %w", err))
	}
}

// report tells the leader why pods wait, for `pool status` and `job explain`.
func (w *workers) report(ctx context.Context, pool sheaf.PoolStatus) {
	var report sheaf.LauncherReport
	for _, p := range w.pods {
		if p.isPending() {
			report.Queued++
		} else if w.joined[p.name()].IsZero() {
			report.Starting++
		}
	}
	if len(pool.Shapes) == 0 {
		w.reasons.clear()
	}
	message := w.reasons.latest()
	if w.countSetups() > 0 {
		message = cmp.Or(message, "an image is being pulled")
	}
	report.Message = fmt.Sprintf("%.*s", maxMessage, message)
	if pool.Report != nil && *pool.Report == report && time.Since(w.reported) < reportInterval {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	w.reported = time.Now()
	_ = w.Client.ReportLauncher(ctx, w.Pool, report) // it is repeated
}
