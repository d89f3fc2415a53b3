package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// pollInterval is how often the demand is read.
	pollInterval = 100 * time.Millisecond
	// Pods are listed soon after a change, and then less and less often.
	minListInterval, maxListInterval = time.Second, 5 * time.Second
	// maxBatch is how many pods one call creates.
	maxBatch = 10
	// maxFailures is how many pods may fail in a row before they join, or exceed their limits, until the command gives up.
	maxFailures = 3
	// deadPodDelay is how long a pod may seem to run after its client is gone. Its machine may have died.
	deadPodDelay = 30 * time.Second
	// eventsDelay is how long a pod may be pending without a reason until its events are read.
	eventsDelay = 10 * time.Second
)

// workers keeps the pool supplied with pods.
type workers struct {
	*relayJob
	pods   []podStatus          // that had not ended at the last list
	joined map[string]time.Time // when the node of each pod was last seen
	ended  map[string]bool      // the pods whose end was handled

	changed, nextList, nextCreate time.Time
	failures, evictions           int
	hasWorked                     bool
}

// supply returns when ctx is done, or the pods cannot work.
func (w *workers) supply(ctx context.Context) error {
	for wait.Sleep(ctx, pollInterval) == nil {
		pool, err := w.Client.Pool(ctx, w.Pool.Name)
		if err != nil {
			return err
		}
		for _, n := range pool.Nodes {
			if w.joined[n.Launch].IsZero() {
				w.failures, w.hasWorked = 0, true
			}
			w.joined[n.Launch] = time.Now()
		}
		create, remove := plan(pool, w.pods)
		isWanted := len(create)+len(remove) > 0 && time.Now().After(w.nextCreate)
		if !isWanted && (len(w.pods) == 0 || time.Now().Before(w.nextList)) {
			continue
		}
		if err := w.reconcile(ctx, pool); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// reconcile lists the pods, and then changes them. Nothing is created without knowing what exists.
func (w *workers) reconcile(ctx context.Context, pool sheaf.PoolStatus) error {
	pods, err := w.listPods(ctx, w.workers())
	w.nextList = time.Now().Add(min(max(time.Since(w.changed)/4, minListInterval), maxListInterval))
	if err != nil { // the relay reports a broken connection
		w.nextCreate = w.nextList
		return nil //nolint:nilerr // it is repeated
	}
	if err := w.observe(ctx, pods); err != nil {
		return err
	}
	create, remove := plan(pool, w.pods)
	if len(create)+len(remove) == 0 || time.Now().Before(w.nextCreate) {
		return nil
	}
	w.changed, w.nextList = time.Now(), time.Now()
	if len(remove) > 0 && w.deletePods(ctx, remove...) != nil {
		w.nextCreate = time.Now().Add(quotaDelay)
	}
	return w.createPods(ctx, create[:min(len(create), maxBatch)])
}

func (w *workers) createPods(ctx context.Context, shapes []sheaf.PodShape) error {
	var items list
	for _, shape := range shapes {
		image, err := w.findImage(ctx, shape.Image)
		if err != nil {
			return err
		}
		items = append(items, w.newWorker(shape, image))
	}
	if len(items) == 0 {
		return nil
	}
	_, err := w.create(ctx, object{"apiVersion": "v1", "kind": "List", "items": items})
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	w.nextCreate = time.Now().Add(quotaDelay)
	if isOverQuota(err) {
		w.sayWaiting(err.Error())
		return nil
	}
	return w.countFailure(fmt.Errorf("create a pod: %w", err))
}

// countFailure returns the error if no pod has worked yet, or too many have failed since.
func (w *workers) countFailure(err error) error {
	if w.failures++; !w.hasWorked || w.failures >= maxFailures && len(w.pods) == 0 {
		return err
	}
	w.Say(err.Error())
	return nil
}

// observe handles the pods that have ended or vanished, and says why others wait.
func (w *workers) observe(ctx context.Context, pods []podStatus) error {
	var ended []string
	for _, p := range w.pods {
		if !slices.ContainsFunc(pods, func(other podStatus) bool { return other.name() == p.name() }) {
			_ = w.Client.ReportEnded(ctx, w.Pool.Name, sheaf.EndedLaunch{Launch: p.name()}) // otherwise its lease ends
		}
	}
	w.pods = slices.DeleteFunc(slices.Clone(pods), func(p podStatus) bool { return p.hasEnded() || p.isOverdue() })
	for _, p := range pods {
		switch {
		case p.hasEnded():
			ended = append(ended, p.name())
			if err := w.handleEnd(ctx, p); err != nil {
				return err
			}
		case !p.isLeaving() && !w.joined[p.name()].IsZero() && time.Since(w.joined[p.name()]) > deadPodDelay:
			ended = append(ended, p.name())
		case p.isPending():
			w.sayWaiting(p.waitsFor())
		}
	}
	i := slices.IndexFunc(w.pods, func(p podStatus) bool { return p.isPending() && p.waitsFor() == "" })
	if i >= 0 && time.Since(w.changed) > eventsDelay {
		w.sayWaiting(w.lastWarning(ctx, w.pods[i].name()))
	}
	if len(ended) > 0 {
		_ = w.deletePods(ctx, ended...) // the next list has them again
	}
	return nil
}

func (w *workers) handleEnd(ctx context.Context, p podStatus) error {
	if w.ended[p.name()] {
		return nil
	}
	w.ended[p.name()], w.changed = true, time.Now()
	if err := w.Client.ReportEnded(ctx, w.Pool.Name, sheaf.EndedLaunch{Launch: p.name(), OutOfMemory: p.outOfMemory()}); err != nil {
		return err
	}
	// An evicted client leaves in order, and then only an event has the reason.
	failure := cmp.Or(w.lastWarning(ctx, p.name(), "reason=Evicted"), p.failure())
	switch {
	case failure == "", p.outOfMemory() != "", p.isLeaving(): // a failed task says more
	case strings.Contains(failure, "ephemeral"), strings.Contains(failure, "OOMKilled"):
		if w.evictions++; w.evictions == maxFailures {
			return errors.New("pod after pod exceeds its limits: " + failure + "\nraise -memory, or ephemeral-storage with -pod")
		}
		fallthrough
	case !w.joined[p.name()].IsZero():
		w.Say(fmt.Sprintf("pod %s has ended, and its task starts again: %s", p.name(), failure))
	default:
		w.nextCreate = time.Now().Add(quotaDelay)
		return w.countFailure(fmt.Errorf("pod %s has ended before it could work: %s", p.name(), failure))
	}
	return nil
}
