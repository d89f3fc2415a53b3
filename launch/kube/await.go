package kube

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

// eventsInterval is how often the events of a waiting helper are read.
const eventsInterval = 4 * time.Second

// awaitPod returns the one pod of a group once it is ready for the caller, and says why it waits. A container that cannot be created is an
// error, unless its registry is only busy.
func (s *session) awaitPod(ctx context.Context, group string, isReady func(podStatus) bool) (podStatus, error) {
	began := time.Now()
	var busySince time.Time
	for nextEvents := began.Add(eventsInterval); ; {
		if err := wait.Sleep(ctx, min(max(time.Since(began)/20, 50*time.Millisecond), maxListInterval)); err != nil {
			return podStatus{}, err
		}
		pods, err := s.listPods(ctx, group)
		name, waitsFor := group, ""
		switch {
		case ctx.Err() != nil:
			return podStatus{}, ctx.Err()
		case isRejection(err):
			return podStatus{}, obstacleError{errors.New(err.Error())}
		case err != nil:
			waitsFor = err.Error()
		case len(pods) == 0 && group != s.name:
			return podStatus{}, errVanished
		case len(pods) == 0:
			if waitsFor, err = s.whyNoRelay(ctx); err != nil {
				return podStatus{}, err
			}
		case isReady(pods[0]):
			return pods[0], nil
		case pods[0].obstacle() != "":
			busySince = cmp.Or(busySince, time.Now())
			if waitsFor = pods[0].obstacle(); time.Since(busySince) > transientTimeout || !s.waitsForRegistry(ctx, pods[0]) {
				return podStatus{}, obstacleError{errors.New(waitsFor)}
			}
		default:
			name, waitsFor = pods[0].name(), pods[0].waitsFor()
		}
		if waitsFor == "" && time.Now().After(nextEvents) {
			nextEvents = time.Now().Add(eventsInterval)
			if waitsFor = s.lastWarning(ctx, name); rejectsUser(waitsFor) { // that is expected of a probe
				waitsFor = ""
			}
		}
		s.sayWaiting(waitsFor)
	}
}

// whyNoRelay returns why the relay's Job has no pod, or "" if the Job does not say.
func (s *session) whyNoRelay(ctx context.Context) (string, error) {
	var job struct{ Spec struct{ Suspend bool } }
	if err := s.get(ctx, "jobs", s.name, &job); statusOf(err).Code == http.StatusNotFound {
		return "", errRelayLost
	}
	if !job.Spec.Suspend {
		return "", nil
	}
	why := "the cluster has suspended its Job " + s.name + ", as a queue does until it admits a Job"
	events := s.listEvents(ctx, s.name, "reason!=Suspended")
	if len(events) > 0 {
		why += ": " + events[len(events)-1]
	}
	return why, nil
}
