package kube

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/pod"
	"github.com/sheaf-run/agent/sheaf"
)

// shapeLabel has the [shapeID] of a worker.
const shapeLabel = "sheaf-shape"

type reason struct{ Reason, Message string }

func (r reason) String() string {
	return strings.Join(strings.Fields(strings.Trim(r.Reason+": "+r.Message, ": \n")), " ")
}

type containerStatus struct {
	Name, ImageID string
	State         struct {
		Waiting, Terminated reason
		Running             *struct{ StartedAt time.Time }
	}
}

func (c containerStatus) isOwn() bool {
	return slices.Contains([]string{taskContainer, relayContainer, spareContainer}, c.Name)
}

func (c containerStatus) hasEnded() bool { return c.State.Terminated.Reason != "" }

// rejectsUser reports whether a message of the kubelet says that an image's user is root, or may be. It has no reason for that.
func rejectsUser(message string) bool { return strings.Contains(message, "has runAsNonRoot") }

type condition struct{ Type, Status, Reason, Message string }

type metadata struct {
	Name, UID         string
	CreationTimestamp time.Time
	DeletionTimestamp time.Time // the end of its grace period
	Labels            map[string]string
}

// podStatus is the part of a pod that a launcher reads.
type podStatus struct {
	Metadata metadata
	Status   struct {
		reason
		Phase, PodIP                             string
		Conditions                               []condition
		InitContainerStatuses, ContainerStatuses []containerStatus
	}
}

func (p podStatus) name() string    { return p.Metadata.Name }
func (p podStatus) shape() string   { return p.Metadata.Labels[shapeLabel] }
func (p podStatus) isLeaving() bool { return !p.Metadata.DeletionTimestamp.IsZero() }

// container returns an empty status if the pod has none for that container yet.
func (p podStatus) container(name string) containerStatus {
	all := p.containers()
	if i := slices.IndexFunc(all, func(c containerStatus) bool { return c.Name == name }); i >= 0 {
		return all[i]
	}
	return containerStatus{}
}

// main returns the container that the pod exists for. The pod's phase also depends on sidecars, which may never start or exit.
func (p podStatus) main() containerStatus {
	return cmp.Or(p.container(taskContainer), p.container(relayContainer))
}

func (p podStatus) isPending() bool {
	return p.Status.Phase == "Pending" && p.main().State.Running == nil && !p.main().hasEnded()
}

func (p podStatus) hasEnded() bool {
	return p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" || p.main().hasEnded()
}

// isRejected reports whether the pod's node has ended it before any container started, as with OutOfcpu. Another pod may run.
func (p podStatus) isRejected() bool {
	hasStarted := func(c containerStatus) bool {
		return c.State.Running != nil || c.hasEnded() && c.State.Terminated.Reason != "ContainerStatusUnknown"
	}
	return p.Status.Phase == "Failed" && p.Status.Reason != "" && p.Status.Reason != "DeadlineExceeded" &&
		!slices.ContainsFunc(p.containers(), hasStarted)
}

// hasProbed reports whether a probe has ended, or only its spare container can run and has.
func (p podStatus) hasProbed() bool {
	return p.hasEnded() || rejectsUser(p.main().State.Waiting.Message) && p.container(spareContainer).ImageID != ""
}

// isFetching reports whether the pod has tried to download the agent for longer than a time.
func (p podStatus) isFetching(limit time.Duration) bool {
	running := p.container(fetchContainer).State.Running
	return running != nil && time.Since(running.StartedAt) > limit
}

// isOverdue reports whether a pod should be gone. That of a dead node stays in the list.
func (p podStatus) isOverdue() bool {
	return p.isLeaving() && time.Now().After(p.Metadata.DeletionTimestamp)
}

// hasLostNode reports whether a controller has marked the pod as unready, against the last word of its kubelet.
func (p podStatus) hasLostNode() bool {
	status := map[string]string{}
	for _, c := range p.Status.Conditions {
		status[c.Type] = c.Status
	}
	return status["Ready"] == "False" && status["ContainersReady"] == "True"
}

func (p podStatus) isUnschedulable() bool {
	return slices.ContainsFunc(p.Status.Conditions, func(c condition) bool { return c.Reason == "Unschedulable" })
}

// containers returns those that the main one needs: all init containers, and no sidecar.
func (p podStatus) containers() []containerStatus {
	own := slices.DeleteFunc(slices.Clone(p.Status.ContainerStatuses), func(c containerStatus) bool { return !c.isOwn() })
	return slices.Concat(p.Status.InitContainerStatuses, own)
}

// obstacle returns why a container cannot be created, or "". Kubernetes retries that for ever.
func (p podStatus) obstacle() string {
	if p.main().State.Running != nil { // an init container that still waits is a sidecar
		return ""
	}
	for _, c := range p.containers() {
		w := c.State.Waiting
		hasSpare := c.Name == taskContainer && rejectsUser(w.Message) && p.container(spareContainer).Name != ""
		if w.Reason != "" && w.Reason != "ContainerCreating" && w.Reason != "PodInitializing" && !hasSpare {
			return w.String()
		}
	}
	return ""
}

// waitsFor returns why a pod is pending, or "" if its status does not say.
func (p podStatus) waitsFor() string {
	for _, c := range p.Status.Conditions {
		if c.Reason == "Unschedulable" || c.Reason == "SchedulingGated" {
			message, _, _ := strings.Cut(c.Message, " preemption:")
			return message
		}
	}
	return p.obstacle()
}

// failure returns why a pod has ended, or "" if it did so in order.
func (p podStatus) failure() string {
	message := p.Status.String()
	for _, c := range p.containers() {
		isNativeSidecar := p.main().hasEnded() && !c.isOwn() // it is stopped after the main one
		if c.State.Terminated.Reason != "Completed" && !isNativeSidecar {
			message = cmp.Or(message, c.State.Terminated.String())
		}
	}
	return message
}

// outOfMemory returns the execution that ran when the pod was killed for its memory, or "". Nobody knows which item a worker had.
func (p podStatus) outOfMemory() sheaf.ExecutionID {
	end := p.main().State.Terminated
	if id, ok := strings.CutPrefix(end.Message, pod.RunningPrefix); ok && end.Reason == "OOMKilled" && !strings.Contains(id, ".worker.") {
		return sheaf.ExecutionID(id)
	}
	return ""
}
