package state_test

import (
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func TestPoolImageIsTheLastResort(t *testing.T) {
	pool := func(json string) fsm.Body {
		return &fsm.SetOperator{Pool: &fsm.WritePool{Name: json[9:10], PoolJson: []byte(json)}}
	}
	pods := pool(`{"name":"p","namespaces":["default"],"launcher":{"kind":"kubernetes","image":"debian:13"}}`)
	node := func(driver string) fsm.Body {
		return &fsm.RegisterNode{BootId: "1", NodeJson: []byte(`{"id":"n","name":"n","drivers":[{"name":"` + driver + `"}]}`)}
	}
	for name, c := range map[string]struct {
		commands []fsm.Body
		want     any
	}{
		"no pool":           {nil, nil},
		"only pods":         {[]fsm.Body{pods, node("wasm")}, "debian:13"},
		"a node":            {[]fsm.Body{pods, node("exec")}, nil},
		"another pool":      {[]fsm.Body{pods, pool(`{"name":"q","namespaces":["default"],"node":{"drivers":["exec"]}}`)}, nil},
		"another's pool":    {[]fsm.Body{pods, pool(`{"name":"q","namespaces":["lab"],"node":{"drivers":["exec"]}}`)}, "debian:13"},
		"pods of other lab": {[]fsm.Body{pool(`{"name":"p","namespaces":["lab"],"launcher":{"kind":"kubernetes","image":"a"}}`)}, nil},
	} {
		store := state.New(new(state.MemoryChunks))
		machine := fsm.New(store)
		for i, body := range append([]fsm.Body{&fsm.Bootstrap{ClusterId: "c"}, &fsm.RaiseLevel{Level: level.Newest}}, c.commands...) {
			command, err := fsm.Encode(fsm.NewCommand(body))
			if err == nil {
				_, err = machine.Apply(uint64(i+1), command)
			}
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		job := &sheaf.Job{Namespace: "default", Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": "true"}}}
		if got := store.Snapshot().WithPoolImage(job).Task.Config["image"]; got != c.want || job.Task.Driver != "exec" {
			t.Errorf("%s: got the image %v, want %v in a copy", name, got, c.want)
		}
	}
}
