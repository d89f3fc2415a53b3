package kube

import (
	"context"
	"encoding/json"
	"regexp"
	"strings"
	"time"
)

const (
	// callTimeout bounds a call that sends little. A load balancer may drop its connection silently.
	callTimeout = 30 * time.Second
	// groupLabel marks the objects that one list returns.
	groupLabel = "sheaf-group"
)

// transport reaches one namespace of an API server. A resource is named as in its URL, such as "pods". Replies are JSON.
type transport interface {
	// create returns the object as the server has admitted it, if there is only one.
	create(ctx context.Context, isDryRun bool, objects ...object) ([]byte, error)
	list(ctx context.Context, resource, labels, fields string) ([]byte, error)
	// remove does not wait, and ignores objects that are gone.
	remove(ctx context.Context, resource string, names ...string) error
}

// errorPrefix is what kubectl and the server write before a reason. It names the pod, so that equal reasons would differ.
var errorPrefix = regexp.MustCompile(`^(.*error when creating "STDIN": )?(pods "[^"]*" is forbidden: )?`)

// namespace has the calls that a supplier makes.
type namespace struct{ transport }

// ownerReference makes an object the owner of others. Without one, `kubectl drain` refuses a pod.
func ownerReference(apiVersion, kind any, m metadata) list {
	return list{object{"apiVersion": apiVersion, "kind": kind, "name": m.Name, "uid": m.UID, "controller": true}}
}

// createOwner creates an object, and returns its [ownerReference].
func (n namespace) createOwner(ctx context.Context, x object) (list, error) {
	var created struct{ Metadata metadata }
	out, err := n.create(ctx, false, x)
	if err == nil {
		err = json.Unmarshal(out, &created)
	}
	return ownerReference(x["apiVersion"], x["kind"], created.Metadata), err
}

// putSecret creates a Secret, or replaces the one with its name.
func (n namespace) putSecret(ctx context.Context, name string, secret object) error {
	_, err := n.create(ctx, false, secret)
	if err == nil || !strings.Contains(err.Error(), "already exists") {
		return err
	}
	if err := n.remove(ctx, "secrets", name); err != nil {
		return err
	}
	_, err = n.create(ctx, false, secret)
	return err
}

func listItems[T any](ctx context.Context, t transport, resource, labels, fields string) ([]T, error) {
	var reply struct{ Items []T }
	out, err := t.list(ctx, resource, labels, fields)
	if err == nil {
		err = json.Unmarshal(out, &reply)
	}
	return reply.Items, err
}

func (n namespace) listPods(ctx context.Context, group string) ([]podStatus, error) {
	return listItems[podStatus](ctx, n, "pods", groupLabel+"="+group, "")
}

// lastWarning returns the last warning about an object, or "". A missing volume, a Job's refused pod and an eviction show only there.
func (n namespace) lastWarning(ctx context.Context, name string, selectors ...string) string {
	fields := strings.Join(append(selectors, "type=Warning", "involvedObject.name="+name), ",")
	events, _ := listItems[reason](ctx, n, "events", "", fields) // then it is unknown
	if len(events) == 0 {
		return ""
	}
	message := strings.TrimSpace(events[len(events)-1].Message)
	return errorPrefix.ReplaceAllString(strings.TrimPrefix(message, "Error creating: "), "")
}

// assignsUsers reports whether the cluster chooses the user of a pod that names none, as OpenShift does. It would reject any other.
func (n namespace) assignsUsers(ctx context.Context, sample object) bool {
	type withUser struct{ SecurityContext struct{ RunAsUser int } }
	var admitted struct {
		Spec struct {
			withUser
			Containers [1]withUser
		}
	}
	out, err := n.create(ctx, true, sample)
	if err != nil || json.Unmarshal(out, &admitted) != nil { // the real pod reports the error
		return false
	}
	return admitted.Spec.SecurityContext.RunAsUser != 0 || admitted.Spec.Containers[0].SecurityContext.RunAsUser != 0
}
