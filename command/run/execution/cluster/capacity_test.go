package cluster

import (
	"testing"

	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/request/requesttest"
	"github.com/sheaf-run/agent/sheaf"
)

func TestChooseDriver(t *testing.T) {
	var nodes []sheaf.Node
	for _, driver := range []string{request.Containerd, request.Containerd, request.Apptainer} {
		nodes = append(nodes, sheaf.Node{Drivers: []sheaf.NodeDriver{{Name: driver, Healthy: true}}})
	}
	for flags, want := range map[string]string{
		"":                           request.Exec,
		"--image debian":             request.Containerd,
		"--image debian --shared-fs": request.Apptainer,
		"--image debian --pipe":      request.Apptainer,
	} {
		req, err := requesttest.Parse(requesttest.Cluster, flags+" -- true")
		if err != nil {
			t.Fatal(err)
		}
		if got := chooseDriver(req, nodes); got != want {
			t.Errorf("%q: got %s, want %s", flags, got, want)
		}
	}
}

func TestDefaultMemoryFitsThePools(t *testing.T) {
	machine := func(cores int, memory sheaf.Size) []sheaf.Node {
		return []sheaf.Node{*sheaf.Pool{Node: sheaf.PoolNode{Cores: cores, Memory: memory}}.Template()}
	}
	if got := defaultMemory(machine(2, 8<<30), machine(1, 512<<20), 1); got != 256<<20 {
		t.Errorf("got %v beside a small pool, want 256 MiB", got)
	}
	if got := defaultMemory(machine(2, 8<<30), nil, 1); got != 4<<30 {
		t.Errorf("got %v without a pool, want 4 GiB", got)
	}
}
