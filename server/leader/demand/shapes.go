package demand

import (
	"cmp"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// shapeLoad is the work for the pods of one shape. Each runs one execution at a time.
type shapeLoad struct {
	shape          sheaf.PodShape
	key, digest    string
	runs           []sheaf.RunID
	pods, priority int
}

// addLoad counts executions for the pool.
func (p *Pool) addLoad(w Work, count int) {
	p.load += float64(count) / float64(p.slots(w))
	if !p.template.IsPod() {
		return
	}
	shape := sheaf.ShapeOf(w.Job)
	if shape.IsWasm() {
		w.Digest = sheaf.NoImageDigest
	}
	key := shape.Key()
	i := slices.IndexFunc(p.shapes, func(s shapeLoad) bool { return s.key == key && s.digest == w.Digest })
	if i < 0 {
		i, p.shapes = len(p.shapes), append(p.shapes, shapeLoad{shape: shape, key: key, digest: w.Digest})
	}
	s := &p.shapes[i]
	if !slices.Contains(s.runs, w.Run) {
		s.runs = append(s.runs, w.Run)
	}
	if w.Digest == "" { // it must not take the pods of others while its image is pulled
		return
	}
	s.pods, s.priority = s.pods+count, max(s.priority, w.Job.Priority)
}

// Shapes divides the max of a pool of pods. Each shape first gets one. The rest goes to the highest priority, and evenly within that.
func (p *Pool) Shapes() []sheaf.ShapeDemand {
	loads := slices.SortedFunc(slices.Values(p.shapes), func(a, b shapeLoad) int {
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.key, b.key), cmp.Compare(a.digest, b.digest))
	})
	var list []sheaf.ShapeDemand
	left := p.spec.Max
	for _, s := range loads {
		list = append(list, sheaf.ShapeDemand{Shape: s.shape, Digest: s.digest, Runs: s.runs, Desired: min(s.pods, left, 1)})
		left -= list[len(list)-1].Desired
	}
	for ; left > 0; left-- {
		next := -1
		for i, s := range loads {
			if list[i].Desired < s.pods && (next < 0 || s.priority == loads[next].priority && list[i].Desired < list[next].Desired) {
				next = i
			}
		}
		if next < 0 {
			break
		}
		list[next].Desired++
	}
	return list
}
