package kube

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

// quotaDelay is the time between two attempts to create a pod for which the quota has no room.
const quotaDelay = 5 * time.Second

var errVanished = errors.New("its pod was deleted")

// Image is what the cluster has found out about an image.
type Image struct {
	Pinned, Digest string // its name with the digest, and that alone
	user           object
}

// findImage has the cluster pull an image, once for each name, and finds a user whom the namespace admits.
func (r *relayJob) findImage(ctx context.Context, name string) (image Image, err error) {
	if known, ok := r.images[name]; ok {
		return known, nil
	}
	for _, user := range []object{imageUser, nonRootUser, nobodyUser} {
		if image, err = r.probe(ctx, name, user); err == nil || !strings.Contains(err.Error(), "runAsNonRoot") {
			break
		}
	}
	if err != nil {
		return image, fmt.Errorf("image %s: %w", name, err)
	}
	if image.user["runAsUser"] != nil {
		r.Say(fmt.Sprintf("this namespace does not admit the user of %s, so its tasks run as %d", name, nobody))
	}
	r.images[name], r.images[image.Pinned] = image, image
	return image, nil
}

func (r *relayJob) probe(ctx context.Context, image string, user object) (Image, error) {
	name := randomName(r.name + "-probe")
	_, err := r.create(ctx, r.newProbe(name, image, user))
	for isOverQuota(err) && wait.Sleep(ctx, quotaDelay) == nil {
		r.sayWaiting(err.Error())
		_, err = r.create(ctx, r.newProbe(name, image, user))
	}
	if err != nil {
		return Image{}, err
	}
	defer func() { _ = r.deletePods(ctx, name) }() // otherwise it goes with its owner
	p, err := r.awaitPod(ctx, name, podStatus.hasEnded)
	if errors.Is(err, errVanished) {
		return r.probe(ctx, image, user)
	} else if err != nil {
		return Image{}, err
	}
	if len(p.Status.ContainerStatuses) == 0 || p.Status.ContainerStatuses[0].ImageID == "" {
		return Image{}, errors.New(p.failure())
	}
	found := Image{Pinned: image, Digest: p.Status.ContainerStatuses[0].ImageID, user: user}
	if _, digest, ok := strings.Cut(found.Digest, "@"); ok { // an image that only the node has cannot be pinned
		own, _, _ := strings.Cut(image, "@") // the ID may name another repository with the same image
		found.Pinned, found.Digest = own+"@"+digest, digest
	}
	return found, nil
}

func isOverQuota(err error) bool {
	return err != nil && strings.Contains(err.Error(), "exceeded quota")
}

// awaitPod returns the one pod of a group once it is ready for the caller, and says why it waits. A container that cannot be created is an
// error.
func (r *relayJob) awaitPod(ctx context.Context, group string, isReady func(podStatus) bool) (podStatus, error) {
	const pollsForEvents = 8
	for polls := 1; ; polls++ {
		if err := wait.Sleep(ctx, min(time.Duration(3+polls)*100*time.Millisecond, maxListInterval)); err != nil {
			return podStatus{}, err
		}
		pods, err := r.listPods(ctx, group)
		name, waitsFor := group, ""
		switch {
		case err != nil:
			waitsFor = err.Error()
		case len(pods) == 0 && group != r.name:
			return podStatus{}, errVanished
		case len(pods) == 0: // the Job has not created it yet, or has reached its deadline
			if out, err := r.call(ctx, nil, "get", "job", r.name, "--ignore-not-found", "-o", "name"); err == nil && len(out) == 0 {
				return podStatus{}, errRelayLost
			}
		case isReady(pods[0]):
			return pods[0], nil
		case pods[0].obstacle() != "":
			return podStatus{}, errors.New(pods[0].obstacle())
		default:
			name, waitsFor = pods[0].name(), pods[0].waitsFor()
		}
		if waitsFor == "" && polls%pollsForEvents == 0 {
			waitsFor = r.lastWarning(ctx, name)
		}
		if strings.Contains(waitsFor, "runAsNonRoot") { // the status may lag behind the event
			return podStatus{}, errors.New(waitsFor)
		}
		r.sayWaiting(waitsFor)
	}
}
