package kube

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// plan returns a shape for each pod to create now, and the pods that must leave first to make room for more. pods have not ended.
func plan(pool sheaf.PoolStatus, pods []podStatus) (create []sheaf.PodShape, remove []string) {
	surplus := map[string]int{}
	leaving := 0
	for _, p := range pods {
		if p.isLeaving() {
			leaving++
		} else {
			surplus[p.shape()]++
		}
	}
	for _, d := range pool.Shapes {
		key := d.Shape.Key()
		surplus[key] -= d.Desired
		create = append(create, slices.Repeat([]sheaf.PodShape{d.Shape}, max(-surplus[key], 0))...)
	}
	room := max(pool.Max-len(pods), 0)
	for _, p := range pods {
		isBusy := slices.ContainsFunc(pool.Nodes, func(n sheaf.PoolMember) bool { return n.Launch == p.name() && n.IsBusy })
		if room+leaving+len(remove) < len(create) && surplus[p.shape()] > 0 && !isBusy && !p.isLeaving() {
			surplus[p.shape()]--
			remove = append(remove, p.name())
		}
	}
	return create[:min(len(create), room)], remove
}
