package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/sheaf"
)

// observePods handles the pods that have ended or vanished, and says why others wait.
func (w *workers) observePods(ctx context.Context, pods []podStatus) {
	isListed, isBlocked := map[string]bool{}, map[string]bool{}
	for _, p := range pods {
		isListed[p.name()], isBlocked[p.name()] = true, p.obstacle() != ""
	}
	for _, p := range w.pods {
		if !isListed[p.name()] {
			w.reportEnded(ctx, sheaf.EndedLaunch{Launch: p.name()})
		}
	}
	maps.DeleteFunc(w.joined, func(name string, _ time.Time) bool { return !isListed[name] })
	maps.DeleteFunc(w.blocked, func(name string, _ time.Time) bool { return !isBlocked[name] })
	maps.DeleteFunc(w.ended, func(name string, _ bool) bool { return !isListed[name] })
	w.pods = slices.DeleteFunc(slices.Clone(pods), func(p podStatus) bool { return p.hasEnded() || p.isOverdue() })
	w.isListStale = false
	maps.DeleteFunc(w.draining, func(name string, _ bool) bool { return !isListed[name] })
	var ended []string
	now := time.Now() // handling an end takes time
	for _, p := range pods {
		switch seen := w.joined[p.name()]; {
		case p.hasEnded():
			ended = append(ended, p.name())
			w.handleEnd(ctx, p)
		case !p.isLeaving() && !seen.IsZero() && now.Sub(seen) > deadPodDelay:
			ended = append(ended, p.name())
		case p.obstacle() != "" && !p.isLeaving() && w.hasWaitedInVain(ctx, p):
			ended = append(ended, p.name())
			w.countFailure(p.shape(), errors.New("a pod cannot start: "+p.obstacle()))
		case p.isFetching(fetchDelay) && !w.gateway.isSending():
			w.sayWaiting("it has not fetched the agent yet; if that lasts, " + policyHint)
		case p.isPending():
			w.sayWaiting(p.waitsFor())
		}
	}
	i := slices.IndexFunc(w.pods, func(p podStatus) bool { return p.isPending() && p.waitsFor() == "" })
	if i >= 0 && time.Since(w.changed) > eventsDelay {
		w.sayWaiting(w.lastWarning(ctx, w.pods[i].name()))
	}
	if len(ended) > 0 {
		_ = w.remove(ctx, "pods", ended...) // the next list has them again
	}
}

// hasWaitedInVain reports whether Kubernetes has had enough time to overcome a pod's obstacle.
func (w *workers) hasWaitedInVain(ctx context.Context, p podStatus) bool {
	if w.blocked[p.name()].IsZero() {
		w.blocked[p.name()] = time.Now()
	}
	waited := time.Since(w.blocked[p.name()])
	return waited > transientTimeout || waited > obstacleTimeout && !w.waitsForRegistry(ctx, p)
}

func (w *workers) reportEnded(ctx context.Context, ended sheaf.EndedLaunch) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_ = w.Client.ReportEnded(ctx, w.Pool, ended) // otherwise its lease ends
}

func (w *workers) handleEnd(ctx context.Context, p podStatus) {
	if w.ended[p.name()] {
		return
	}
	w.ended[p.name()], w.changed = true, time.Now()
	isBlamed := p.outOfMemory() != ""
	w.reportEnded(ctx, sheaf.EndedLaunch{Launch: p.name(), OutOfMemory: p.outOfMemory(),
		IsOOMKilled: !isBlamed && strings.HasPrefix(p.failure(), launch.OOMKilled)})
	// An evicted client leaves in order, and then only an event has the reason.
	failure := cmp.Or(w.lastWarning(ctx, p.name(), "reason=Evicted"), p.failure())
	switch s := w.shapes[p.shape()]; {
	case failure == "", isBlamed, p.isLeaving(), s == nil: // a failed task says more
	case w.gateway.isSending(): // the pod has given up waiting for a slow upload
	case p.isRejected() && w.joined[p.name()].IsZero():
		w.countFailure(p.shape(), nodeRejectionError{errors.New("a node has rejected a pod: " + failure)})
	case strings.Contains(failure, "ephemeral"), p.Status.Reason == "DeadlineExceeded":
		s.evictions++
		if s.evictions >= maxFailures {
			s.verdict = errors.New("pod after pod exceeds its limits: " + failure + "\nraise its disk, or its deadline")
		}
		fallthrough
	case !w.joined[p.name()].IsZero():
		w.Say(fmt.Sprintf("pod %s has ended, and its task starts again: %s", p.name(), failure))
	default:
		if s.isReady() { // its token may have been revoked
			s.setup.renewal = time.Now()
		}
		w.countFailure(p.shape(), fmt.Errorf("pod %s has ended before it could work: %s", p.name(), failure))
	}
}
