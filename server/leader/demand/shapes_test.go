package demand

import (
	"maps"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestShapesDivideMax(t *testing.T) {
	for limit, want := range map[int]map[string]int{
		1:   {"urgent": 1, "a": 0, "b": 0},
		3:   {"urgent": 1, "a": 1, "b": 1},
		6:   {"urgent": 4, "a": 1, "b": 1},
		10:  {"urgent": 4, "a": 3, "b": 3},
		100: {"urgent": 4, "a": 20, "b": 10},
	} {
		spec := sheaf.Pool{Max: limit, Node: sheaf.PoolNode{Attributes: map[string]string{sheaf.ShapeAttribute: sheaf.AnyShape}}}
		p := &Pool{spec: spec, template: Template(spec, 0)}
		add := func(image string, priority, count int) {
			job := &sheaf.Job{Priority: priority, Task: sheaf.Task{Config: map[string]any{"image": image}}}
			p.addLoad(Work{Digest: "sha256:1", Job: job, Limit: func(int) int { return 0 }}, count)
		}
		add("a", 50, 10)
		add("b", 50, 10)
		add("urgent", 90, 4)
		add("a", 10, 10)
		got := map[string]int{}
		for _, d := range p.Shapes() {
			got[d.Shape.Image] = d.Desired
		}
		if !maps.Equal(got, want) {
			t.Errorf("max %d: got %v, want %v", limit, got, want)
		}
	}
}
