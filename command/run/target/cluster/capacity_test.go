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
