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
	ImageID string
	State   struct{ Waiting, Terminated reason }
}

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
func (p podStatus) isPending() bool { return p.Status.Phase == "Pending" }
func (p podStatus) isLeaving() bool { return !p.Metadata.DeletionTimestamp.IsZero() }
func (p podStatus) hasEnded() bool {
	return p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed"
}

// isOverdue reports whether a pod should be gone. That of a dead node stays in the list.
func (p podStatus) isOverdue() bool {
	return p.isLeaving() && time.Now().After(p.Metadata.DeletionTimestamp)
}

func (p podStatus) isUnready() bool {
	for _, c := range p.Status.Conditions {
		if c.Type == "Ready" {
			return c.Status == "False"
		}
	}
	return false
}

func (p podStatus) isUnschedulable() bool {
	return slices.ContainsFunc(p.Status.Conditions, func(c condition) bool { return c.Reason == "Unschedulable" })
}

func (p podStatus) containers() []containerStatus {
	return slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses)
}

// obstacle returns why a container cannot be created, or "". Kubernetes retries that for ever.
func (p podStatus) obstacle() string {
	for _, c := range p.containers() {
		if w := c.State.Waiting; w.Reason != "" && w.Reason != "ContainerCreating" && w.Reason != "PodInitializing" {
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
		if c.State.Terminated.Reason != "Completed" {
			message = cmp.Or(message, c.State.Terminated.String())
		}
	}
	return message
}

// outOfMemory returns the execution that ran when the pod was killed for its memory, or "". Nobody knows which item a worker had.
func (p podStatus) outOfMemory() sheaf.ExecutionID {
	for _, c := range p.Status.ContainerStatuses {
		id, ok := strings.CutPrefix(c.State.Terminated.Message, pod.RunningPrefix)
		if ok && c.State.Terminated.Reason == "OOMKilled" && !strings.Contains(id, ".worker.") {
			return sheaf.ExecutionID(id)
		}
	}
	return ""
}
