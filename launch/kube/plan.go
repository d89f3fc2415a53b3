package kube

import (
	"cmp"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// maxSurplus is how long a pod that no work needs may be pending. A running one leaves by itself.
const maxSurplus = time.Minute

// plan returns how many pods to create now, by [shapeID], and the pods that must leave once they are idle. pods have not ended. Only shapes
// that are ready get new ones.
func plan(pool sheaf.PoolStatus, pods []podStatus, draining map[string]bool, isReady func(id string) bool,
	now time.Time) (create map[string]int, remove []string) {
	surplus, leaving := map[string]int{}, 0
	for _, p := range pods {
		if p.isLeaving() {
			leaving++
		} else if draining[p.name()] {
			remove = append(remove, p.name())
		} else {
			surplus[p.shape()]++
		}
	}
	create = map[string]int{}
	room, shortfall := max(pool.Max-len(pods), 0), -leaving
	for _, d := range pool.Shapes {
		id := shapeID(pool, d)
		surplus[id] -= d.Desired
		missing := -surplus[id]
		if missing <= 0 || !isReady(id) {
			continue
		}
		count := min(missing, room)
		room, shortfall = room-count, shortfall+missing-count
		if count > 0 {
			create[id] = count
		}
	}
	idleFirst := func(a, b podStatus) int { return cmp.Compare(busyNode(pool, a.name()), busyNode(pool, b.name())) }
	if shortfall > 0 {
		pods = slices.SortedStableFunc(slices.Values(pods), idleFirst)
	}
	isClusterFull := slices.ContainsFunc(pods, func(p podStatus) bool { return p.isUnschedulable() && surplus[p.shape()] <= 0 })
	for _, p := range pods {
		isInTheWay := isClusterFull && busyNode(pool, p.name()) == ""
		isStuck := p.isPending() && now.Sub(p.Metadata.CreationTimestamp) > maxSurplus
		mustLeave := len(remove) < shortfall || isInTheWay || isStuck || sheaf.HasOtherRevision(p.name(), pool.Revision)
		if mustLeave && surplus[p.shape()] > 0 && !draining[p.name()] && !p.isLeaving() {
			surplus[p.shape()]--
			remove = append(remove, p.name())
		}
	}
	return create, remove
}

// busyNode returns the name of a pod's node if that has work, or "".
func busyNode(pool sheaf.PoolStatus, pod string) string {
	for _, n := range pool.Nodes {
		if n.Launch == pod && n.IsBusy {
			return n.Name
		}
	}
	return ""
}
