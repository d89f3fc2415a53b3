package kube

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxFailures is how often the pods of a shape may fail in a row before they join, or exceed their limits, until its runs fail.
	maxFailures = 3
	// maxSetups is how many shapes are set up concurrently. Each may have a probe, besides the pool's max.
	maxSetups = 8
)

// shapeState is what a supplier remembers of a shape that has a demand or pods.
type shapeState struct {
	setup               *shapeSetup // nil if it needs a new one
	isPinned            bool        // its runs have a digest
	failures, evictions int
	notBefore           time.Time // of the next setup or pod
	refusedSince        time.Time // while creating its pods fails with transient errors
	verdict             error     // why its runs must fail
}

func (s *shapeState) isReady() bool {
	return s != nil && s.setup != nil && s.setup.isDone() && s.setup.err == nil && time.Now().After(s.notBefore)
}

// updateShapes sets up the shapes of the demand, fails the runs of those that cannot work, and forgets those that are no longer needed.
func (w *workers) updateShapes(ctx context.Context, pool sheaf.PoolStatus) error {
	isNeeded := map[string]bool{}
	for _, p := range w.pods {
		isNeeded[p.shape()] = true
	}
	for _, d := range pool.Shapes {
		id := shapeID(pool, d)
		isNeeded[id] = true
		if w.shapes[id] == nil {
			w.shapes[id] = &shapeState{isPinned: d.Digest != ""}
		}
		if err := w.updateShape(ctx, id, d); err != nil {
			return err
		}
	}
	for id, s := range w.shapes {
		if isNeeded[id] || w.isListStale {
			continue
		}
		delete(w.shapes, id)
		if s.setup != nil {
			s.setup.discard(ctx, w.template)
		}
	}
	return nil
}

func (w *workers) updateShape(ctx context.Context, id string, d sheaf.ShapeDemand) error {
	switch s := w.shapes[id]; {
	case s.verdict != nil && w.Command != nil:
		return s.verdict
	case s.verdict != nil:
		if w.reportShape(ctx, d, sheaf.ShapeReport{Error: s.verdict.Error()}) == nil { // otherwise it is repeated
			s.verdict, s.failures, s.evictions = nil, 0, 0
		}
	case s.setup == nil:
		if time.Now().After(s.notBefore) && w.countSetups() < maxSetups {
			s.setup = w.startSetup(ctx, d)
		}
	case !s.setup.isDone():
	case s.setup.err != nil && ctx.Err() == nil:
		w.handleSetupError(ctx, s)
	case s.setup.Digest == "": // later runs have the tag resolved again
		s.setup.discard(ctx, w.template)
		s.setup, s.failures = nil, 0
	case time.Now().After(s.setup.renewal):
		s.setup = nil
	}
	return nil
}

func (w *workers) handleSetupError(ctx context.Context, s *shapeState) {
	failed := s.setup
	s.setup = nil
	if !w.hasRunningPod(failed.id) {
		failed.discard(ctx, w.template)
	}
	if _, err := w.listPods(ctx, w.workerGroup()); err != nil { // an outage is not the runs' fault
		w.sayWaiting(err.Error())
		s.notBefore = time.Now().Add(retryDelay)
		return
	}
	w.countFailure(failed.id, failed.err)
}

func (w *workers) countSetups() (running int) {
	for _, s := range w.shapes {
		if s.setup != nil && !s.setup.isDone() {
			running++
		}
	}
	return running
}

func (w *workers) hasRunningPod(id string) bool {
	return slices.ContainsFunc(w.pods, func(p podStatus) bool { return p.shape() == id && !w.joined[p.name()].IsZero() })
}

// countFailure delays the next pod of a shape, or gives the shape up. Pods that fail together count once.
func (w *workers) countFailure(id string, err error) {
	s := w.shapes[id]
	if s == nil || time.Now().Before(s.notBefore) {
		return
	}
	s.failures++
	s.notBefore = time.Now().Add(time.Duration(min(s.failures, maxFailures)) * retryDelay)
	_, isObstacle := errors.AsType[obstacleError](err)
	isObstacle = isObstacle && !s.isPinned // that image exists, so its registry may only be busy
	_, isRejected := errors.AsType[nodeRejectionError](err)
	isFirstPod := w.Command != nil && !w.hasWorked && !isRejected
	if isFirstPod || (isObstacle || s.failures >= maxFailures) && !w.hasRunningPod(id) {
		s.verdict = errors.New(err.Error()) // without its type: the relay is not at fault
	}
	if w.reasons.add(err.Error()) && (s.verdict == nil || w.Command == nil) { // a command ends with its verdict
		w.Say(err.Error())
	}
}
