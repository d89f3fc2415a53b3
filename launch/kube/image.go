package kube

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/pod"
	"github.com/sheaf-run/agent/internal/wait"
)

// retryDelay is the time between two attempts to create an object, such as a pod for which the quota has no room.
const retryDelay = 5 * time.Second

var errVanished = errors.New("its pod was deleted")

// obstacleError is an error that no retry mends, such as a missing image.
type obstacleError struct{ error }

// Image is what the cluster has found out about an image.
type Image struct {
	Pinned, Digest string // its name with the digest, and that alone
	user           object
}

// pinnedName returns the name of an image with a digest.
func pinnedName(name, digest string) string {
	own, _, _ := strings.Cut(name, "@")
	return own + "@" + digest
}

// findImage returns what is known about an image, or else resolves it.
func (t *template) findImage(ctx context.Context, name, pullSecret string) (Image, error) {
	if known, ok := t.images.Load(name); ok {
		return known.(Image), nil
	}
	return t.resolveImage(ctx, name, pullSecret)
}

// resolveImage has the cluster pull an image, and finds a user whom the namespace admits.
func (t *template) resolveImage(ctx context.Context, name, pullSecret string) (Image, error) {
	p := prober{t, name, pullSecret}
	if last, ok := t.images.Load(name); ok { // one pod is enough to see that it is unchanged
		if image, err := p.pull(ctx, last.(Image).user); err == nil && image.Digest == last.(Image).Digest {
			return image, nil
		}
	}
	image, err := p.pull(ctx, imageUser)
	if needsOtherUser(err) {
		image, err = p.pull(ctx, nonRootUser)
	}
	if needsOtherUser(err) {
		image, err = p.pull(ctx, p.replaceUser(ctx, err.Error()))
	}
	if err != nil {
		return image, fmt.Errorf("image %s: %w", name, err)
	}
	t.images.Store(name, image)
	t.images.Store(pinnedName(name, image.Digest), image)
	return image, nil
}

func needsOtherUser(err error) bool {
	return err != nil && strings.Contains(err.Error(), "runAsNonRoot")
}

// prober starts pods of one image, to find out about it.
type prober struct {
	*template
	image, pullSecret string
}

// replaceUser returns the user for an image that the kubelet has rejected. It cannot tell whether a name stands for root, so the agent
// looks that up in the image.
func (p prober) replaceUser(ctx context.Context, rejection string) object {
	if _, rest, hasName := strings.Cut(rejection, "non-numeric user ("); hasName && p.awaitStart(ctx) == nil {
		name, _, _ := strings.Cut(rest, ")")
		status, _ := p.runPod(ctx, nobodyUser, "plugin", pod.UserName, name) // then it has no message
		var uid, gid int
		if _, err := fmt.Sscan(status.State.Terminated.Message, &uid, &gid); err == nil && uid != 0 {
			return object{"runAsNonRoot": true, "runAsUser": uid, "runAsGroup": gid}
		}
	}
	p.Say(fmt.Sprintf("this namespace does not admit the user of %s, so its tasks run as %d", p.image, nobody))
	return nobodyUser
}

func (p prober) pull(ctx context.Context, user object) (Image, error) {
	status, err := p.runPod(ctx, user)
	found := Image{Pinned: p.image, Digest: status.ImageID, user: user} // an image that only the node has cannot be pinned
	if _, digest, ok := strings.Cut(p.image, "@"); ok {
		found.Digest = digest
	} else if _, digest, ok := strings.Cut(status.ImageID, "@"); ok { // the ID may name another repository with the same image
		found.Pinned, found.Digest = pinnedName(p.image, digest), digest
	}
	return found, err
}

// runPod returns the status of a probe's container after its end.
func (p prober) runPod(ctx context.Context, user object, agentArgs ...string) (containerStatus, error) {
	name := randomName(p.name + "-probe")
	probe := p.newProbe(name, p.image, p.pullSecret, user, agentArgs...)
	_, err := p.create(ctx, false, probe)
	for isOverQuota(err) && wait.Sleep(ctx, retryDelay) == nil {
		p.sayWaiting(err.Error())
		_, err = p.create(ctx, false, probe)
	}
	if err != nil {
		return containerStatus{}, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_ = p.remove(ctx, "pods", name) // otherwise it goes with its owner
	}()
	ended, err := p.awaitPod(ctx, name, podStatus.hasEnded)
	if errors.Is(err, errVanished) {
		return p.runPod(ctx, user, agentArgs...)
	} else if err != nil {
		return containerStatus{}, err
	}
	if len(ended.Status.ContainerStatuses) == 0 || ended.Status.ContainerStatuses[0].ImageID == "" {
		return containerStatus{}, errors.New(ended.failure())
	}
	return ended.Status.ContainerStatuses[0], nil
}

func isOverQuota(err error) bool {
	return err != nil && strings.Contains(err.Error(), "exceeded quota")
}

// awaitPod returns the one pod of a group once it is ready for the caller, and says why it waits. A container that cannot be created is an
// error.
func (s *session) awaitPod(ctx context.Context, group string, isReady func(podStatus) bool) (podStatus, error) {
	const pollsForEvents = 8
	for polls := 1; ; polls++ {
		if err := wait.Sleep(ctx, min(time.Duration(3+polls)*100*time.Millisecond, maxListInterval)); err != nil {
			return podStatus{}, err
		}
		pods, err := s.listPods(ctx, group)
		name, waitsFor := group, ""
		switch {
		case err != nil:
			waitsFor = err.Error()
		case len(pods) == 0 && group != s.name:
			return podStatus{}, errVanished
		case len(pods) == 0: // the Job has not created it yet, or has reached its deadline
			if jobs, err := listItems[object](ctx, s, "jobs", "", "metadata.name="+s.name); err == nil && len(jobs) == 0 {
				return podStatus{}, errRelayLost
			}
		case isReady(pods[0]):
			return pods[0], nil
		case pods[0].obstacle() != "":
			return podStatus{}, obstacleError{errors.New(pods[0].obstacle())}
		default:
			name, waitsFor = pods[0].name(), pods[0].waitsFor()
		}
		if waitsFor == "" && polls%pollsForEvents == 0 {
			waitsFor = s.lastWarning(ctx, name)
		}
		if strings.Contains(waitsFor, "runAsNonRoot") { // the status may lag behind the event
			return podStatus{}, errors.New(waitsFor)
		}
		s.sayWaiting(waitsFor)
	}
}
