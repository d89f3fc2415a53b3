package kube

import (
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// maxSurplus is how long a pod that no work needs may be pending. A running one leaves by itself.
const maxSurplus = time.Minute

// plan returns how many pods to create now, by [shapeID], and the pods that must leave. pods have not ended. Only shapes that are ready get
// new ones.
func plan(pool sheaf.PoolStatus, pods []podStatus, isReady func(id string) bool, now time.Time) (create map[string]int, remove []string) {
	surplus, leaving := map[string]int{}, 0
	for _, p := range pods {
		if p.isLeaving() {
			leaving++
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
	for _, p := range pods {
		isBusy := slices.ContainsFunc(pool.Nodes, func(n sheaf.PoolMember) bool { return n.Launch == p.name() && n.IsBusy })
		isStuck := p.isPending() && now.Sub(p.Metadata.CreationTimestamp) > maxSurplus
		mustLeave := len(remove) < shortfall || isStuck || sheaf.HasOtherRevision(p.name(), pool.Revision)
		if mustLeave && surplus[p.shape()] > 0 && !isBusy && !p.isLeaving() {
			surplus[p.shape()]--
			remove = append(remove, p.name())
		}
	}
	return create, remove
}
