package kube

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

func TestPlan(t *testing.T) {
	a, b := sheaf.PodShape{Image: "a"}, sheaf.PodShape{Image: "b"}
	for _, tt := range []struct {
		name, pods     string // of shape a, except an unschedulable one
		wantA, wantB   int
		create, remove string
	}{
		{"from nothing", "", 2, 1, "[a a b]", "[]"},
		{"idle pods stay while there is room", "idle1 idle2", 0, 1, "[b]", "[]"},
		{"at max, an idle pod of another shape leaves", "busy idle1 idle2", 1, 1, "[]", "[idle1]"},
		{"a pod of an earlier revision leaves", "x-revold x-revnew", 0, 0, "[]", "[x-revold]"},
		{"so does one that has been pending for no work", "pending idle1", 1, 0, "[]", "[pending]"},
		{"a pending one that is needed stays", "pending", 1, 0, "[]", "[]"},
		{"without one, a busy pod drains", "busy busy busy", 2, 1, "[]", "[busy]"},
		{"and no second one meanwhile", "busy busy draining", 2, 1, "[]", "[draining]"},
		{"in a full cluster, idle pods of another shape leave", "busy idle1 unschedulable", 0, 1, "[]", "[idle1]"},
		{"but not for a pod that no work needs", "idle1 unschedulable", 0, 0, "[]", "[]"},
		{"one that leaves already makes the room", "leaving idle1 idle2", 0, 1, "[]", "[]"},
	} {
		pool := sheaf.PoolStatus{Pool: sheaf.Pool{Max: 3}, Revision: "new",
			Nodes:  []sheaf.PoolMember{{Name: "n", Launch: "busy", IsBusy: true}},
			Shapes: []sheaf.ShapeDemand{{Shape: a, Desired: tt.wantA}, {Shape: b, Desired: tt.wantB}}}
		var pods []podStatus
		for name := range strings.FieldsSeq(tt.pods) {
			var p podStatus
			p.Metadata.Name, p.Metadata.Labels = name, map[string]string{shapeLabel: shapeID(pool, pool.Shapes[0])}
			if name == "leaving" {
				p.Metadata.DeletionTimestamp = time.Now()
			}
			if name == "pending" {
				p.Status.Phase = "Pending"
			}
			if name == "unschedulable" {
				p.Metadata.Labels[shapeLabel], p.Status.Conditions = shapeID(pool, pool.Shapes[1]), []condition{{Reason: "Unschedulable"}}
			}
			pods = append(pods, p)
		}
		shapes, remove := plan(pool, pods, map[string]bool{"draining": true}, func(string) bool { return true }, time.Now())
		var create []string
		for _, d := range pool.Shapes {
			create = append(create, slices.Repeat([]string{d.Shape.Image}, shapes[shapeID(pool, d)])...)
		}
		if fmt.Sprint(create) != tt.create || fmt.Sprint(remove) != tt.remove {
			t.Errorf("%s: got %v and %v, want %s created and %s removed", tt.name, create, remove, tt.create, tt.remove)
		}
	}
}

func TestMerge(t *testing.T) {
	base := object{"containers": list{object{"name": "task", "env": list{"a"}, "limits": object{"cpu": 1, "memory": 2}}},
		"volumes": list{"own"}}
	patch := object{"containers": list{object{"name": "task", "env": list{"b"}, "limits": object{"cpu": 4}}},
		"volumes": list{"theirs"}, "priority": 1}
	got, _ := json.Marshal(merge(base, patch))
	const want = `{"containers":[{"env":["a","b"],"limits":{"cpu":4,"memory":2},"name":"task"}],"priority":1,"volumes":["own","theirs"]}`
	if string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
