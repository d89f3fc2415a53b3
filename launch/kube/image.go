package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/internal/wait"
)

var errVanished = errors.New("its pod was deleted")

// obstacleError is an error that no retry mends, such as a missing image.
type obstacleError struct{ error }

// nodeRejectionError is the failure of a pod that [podStatus.isRejected]. Up to [maxFailures] pods are created in a row.
type nodeRejectionError struct{ error }

// Image is what the cluster has found out about an image.
type Image struct {
	Pinned, Digest string // its name with the digest, and that alone
	user           object
	isElsewhere    bool // the node has reported the digest of another repository, so Pinned may be without it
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
			return last.(Image), nil
		}
	}
	image, err := p.pull(ctx, imageUser)
	if isRejection(err) { // the namespace may admit no root
		image, err = p.pullWithoutRoot(ctx)
	}
	if err == nil && image.isElsewhere {
		image.Pinned, err = p.confirmDigest(ctx, image)
	}
	if err != nil {
		return image, fmt.Errorf("image %s: %w", name, err)
	}
	t.images.Store(name, image)
	t.images.Store(pinnedName(name, image.Digest), image)
	return image, nil
}

// prober starts pods of one image, to find out about it.
type prober struct {
	*template
	image, pullSecret string
}

// confirmDigest returns the name for the workers of an image whose digest is from another repository. A copy may have another digest.
func (p prober) confirmDigest(ctx context.Context, image Image) (string, error) {
	pinned := pinnedName(p.image, image.Digest)
	_, err := prober{p.template, pinned, p.pullSecret}.pull(ctx, image.user)
	if _, isMissing := errors.AsType[obstacleError](err); isMissing {
		p.Say(fmt.Sprintf("the cluster reports the digest of another repository for %s, so its pods pull it by its tag", p.image))
		return p.image, nil
	}
	return pinned, err
}

// pullWithoutRoot keeps the image's user if the kubelet accepts it.
func (p prober) pullWithoutRoot(ctx context.Context) (Image, error) {
	ended, err := p.runPod(ctx, func(name string) object {
		return withSpare(p.newProbe(name, p.image, p.pullSecret, nonRootUser), p.helperUser)
	})
	rejection := ended.container(taskContainer).State.Waiting.Message
	switch {
	case isRejection(err): // a policy may require a stated user
		image, err := p.pull(ctx, nobodyUser)
		if err == nil {
			p.replaceUser(ctx, "")
		}
		return image, err
	case err != nil:
		return Image{}, err
	case rejection == "":
		return p.describe(ended, taskContainer, nonRootUser)
	}
	return p.describe(ended, spareContainer, p.replaceUser(ctx, rejection))
}

// replaceUser returns the user for an image that the kubelet has rejected. It cannot tell whether a name stands for root, so the agent
// looks that up in the image.
func (p prober) replaceUser(ctx context.Context, rejection string) object {
	if _, rest, hasName := strings.Cut(rejection, "non-numeric user ("); hasName && p.awaitStart(ctx) == nil {
		user, _, _ := strings.Cut(rest, ")")
		ended, _ := p.runPod(ctx, func(name string) object { return p.newUserProbe(name, p.image, p.pullSecret, user) }) // see below
		var uid, gid int
		if _, err := fmt.Sscan(ended.container(taskContainer).State.Terminated.Message, &uid, &gid); err == nil && uid != 0 {
			return object{"runAsNonRoot": true, "runAsUser": uid, "runAsGroup": gid}
		}
	}
	p.Say(fmt.Sprintf("this namespace does not admit the user of %s, so its tasks run as %d", p.image, nobody))
	return nobodyUser
}

func (p prober) pull(ctx context.Context, user object) (Image, error) {
	ended, err := p.runPod(ctx, func(name string) object { return p.newProbe(name, p.image, p.pullSecret, user) })
	if err != nil {
		return Image{}, err
	}
	return p.describe(ended, taskContainer, user)
}

// describe returns the image of a container that has run.
func (p prober) describe(probe podStatus, container string, user object) (Image, error) {
	id := probe.container(container).ImageID
	if id == "" {
		return Image{}, errors.New(cmp.Or(probe.failure(), probe.obstacle()))
	}
	found := Image{Pinned: p.image, Digest: id, user: user} // an image that only the node has cannot be pinned
	if _, digest, ok := strings.Cut(p.image, "@"); ok {
		found.Digest = digest
	} else if _, digest, ok := strings.Cut(id, "@"); ok {
		found.Pinned, found.Digest = pinnedName(p.image, digest), digest
		found.isElsewhere = !isSameRepository(p.image, strings.TrimPrefix(id, "docker-pullable://"))
	}
	return found, nil
}

// runPod returns the status of a probe once it has found out all that it can. It replaces one that vanishes, or that its node rejects.
func (p prober) runPod(ctx context.Context, newProbe func(name string) object) (podStatus, error) {
	for rejections := 0; ; {
		ended, err := p.runPodOnce(ctx, newProbe)
		if errors.Is(err, errVanished) {
			continue
		}
		if rejections++; !ended.isRejected() || rejections == maxFailures {
			return ended, err
		}
		p.sayWaiting(ended.failure())
		if err := wait.Sleep(ctx, retryDelay); err != nil {
			return podStatus{}, err
		}
	}
}

func (p prober) runPodOnce(ctx context.Context, newProbe func(name string) object) (podStatus, error) {
	name := randomName(p.name + "-probe")
	if _, err := p.createObject(ctx, newProbe(name)); err != nil {
		return podStatus{}, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_ = p.remove(ctx, "pods", name) // otherwise it goes with its owner
	}()
	return p.awaitPod(ctx, name, podStatus.hasProbed)
}
