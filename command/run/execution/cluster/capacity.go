package cluster

import (
	"cmp"
	"context"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/plan"
	"github.com/sheaf-run/agent/command/run/execution/copies"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// capacity is what the nodes offer to the tasks of a command.
type capacity struct {
	driver string
	need   sheaf.Resources // of each task
	slots  int             // tasks at a time

	hasSeveralNodes bool // that are ready, and have the driver
}

// findCapacity returns an error if no node can run a task.
func findCapacity(ctx context.Context, ui *output.UI, client *api.Client, req *request.Request, namespace string) (c capacity, err error) {
	nodes, meta, err := client.Nodes(ctx, api.Read{})
	isDenied := sheaf.ClassOf(err) == sheaf.Denied // submitting needs no permission to list nodes
	if err != nil && !isDenied {
		return c, err
	}
	// A pod serves only its own shape, so its pool's template counts instead.
	present := slices.DeleteFunc(nodes, func(n sheaf.Node) bool { return n.Status != sheaf.NodeReady || n.IsPod() })
	var templates []sheaf.Node
	if !isDenied && req.On.Standing {
		templates = poolNodes(ctx, client)
	}
	ready := slices.Concat(present, templates)
	c.driver = chooseDriver(req, ready)
	present, templates = withDriver(present, c.driver), withDriver(templates, c.driver)
	c.hasSeveralNodes = len(present) > 1
	if isDenied && c.driver == request.Apptainer && !req.Remote.SharedFS {
		ui.Warnf("-image uses Apptainer, because your token cannot see which runtime the nodes have\nfor containerd, it needs read-nodes")
	}
	isComplete := !isDenied && meta.NextToken == "" && req.On.Standing // a temporary cluster may start from zero
	if isComplete && len(present)+len(templates) == 0 {
		return c, explainNoNode(req, c.driver, len(ready))
	}

	c.need = localagent.ShellResources(req.Tasks.Cores, req.Tasks.Memory)
	c.need.Devices = req.Tasks.Devices()
	if req.Tasks.Memory == 0 {
		c.need.Memory = max(c.need.Memory, defaultMemory(present, templates, req.Tasks.Cores))
	}
	c.slots, err = c.probe(ctx, client, req, namespace, nil)
	return c, err
}

// poolNodes returns the template of each pool, which counts also while the pool is at zero.
func poolNodes(ctx context.Context, client *api.Client) (nodes []sheaf.Node) {
	pools, _ := client.Pools(ctx) // the token may not read them
	for _, p := range pools {
		nodes = append(nodes, *p.WithDefaults().Template())
	}
	return nodes
}

// withDriver returns the nodes on which a driver is healthy.
func withDriver(nodes []sheaf.Node, driver string) (found []sheaf.Node) {
	for _, n := range nodes {
		if slices.ContainsFunc(n.Drivers, func(d sheaf.NodeDriver) bool { return d.Name == driver && d.Healthy }) {
			found = append(found, n)
		}
	}
	return found
}

// chooseDriver returns the driver of the tasks, given the ready nodes. Only Apptainer runs tasks in place, and is preferred for -pipe.
func chooseDriver(req *request.Request, ready []sheaf.Node) string {
	if !req.Image.IsSet() {
		return request.Exec
	}
	apptainers, containerds := len(withDriver(ready, request.Apptainer)), len(withDriver(ready, request.Containerd))
	needsApptainer := req.Remote.SharedFS || req.Pieces.Pipe && apptainers > 0
	if !needsApptainer && containerds > apptainers {
		return request.Containerd
	}
	return req.Image.Driver
}

func explainNoNode(req *request.Request, driver string, ready int) error {
	if ready == 0 {
		return exit.Errorf(exit.Unplaced, "the cluster has no node that is ready\n"+
			"start a client, or wait until it has joined; `agent node list` shows the nodes")
	}
	needed := driver
	if req.Image.IsSet() && !req.Remote.SharedFS {
		needed = "apptainer or containerd"
	}
	return exit.Errorf(exit.Unplaced, "no node of the cluster offers the driver %s, which `agent run` needs\n"+
		"add %q to drivers in the client block of a node's configuration, and restart its agent (see docs/agent.md#client); "+
		"`agent node list` shows the nodes", needed, driver)
}

// defaultMemory returns what a task without -memory reserves: its share of a node, if the machines of all pools have that too.
func defaultMemory(nodes, templates []sheaf.Node, cores int) sheaf.Size {
	share := memoryShare(nodes, cores)
	if ofPools := memoryShare(templates, cores); ofPools > 0 {
		return min(share, ofPools>>21<<20) // half, because a machine has less than its nominal size
	}
	return share
}

// memoryShare returns the memory that belongs to some cores, on the node that has the least for each core.
func memoryShare(nodes []sheaf.Node, cores int) (share sheaf.Size) {
	for _, n := range nodes {
		if cpu := n.CPUFor(sheaf.Resources{Cores: cores}); cpu > 0 && cpu <= n.Resources.CPU {
			size := (n.Resources.Memory >> 20) * sheaf.Size(cpu) / sheaf.Size(n.Resources.CPU) << 20
			share = min(cmp.Or(share, size), size)
		}
	}
	return share
}

// probe returns how many tasks with these inputs the nodes can run at a time, or an error if they can run none.
func (c capacity) probe(ctx context.Context, client *api.Client, req *request.Request, namespace string,
	inputs []sheaf.Input) (int, error) {
	job, err := flagjob.InPlace{Program: "true", Argv: []string{"true"}, Inputs: inputs}.Build(func(job *sheaf.Job) {
		job.Namespace, job.Task.Resources = namespace, c.need
		req.Image.Apply(job, c.driver, nil)
		if req.OnCopies() {
			copies.UseWorkspace(job, &sheaf.Workspace{})
		}
	})
	if err != nil {
		return 0, err
	}
	placement, err := client.Plan(ctx, *job)
	if err != nil {
		return 0, err
	}
	return placement.Slots, plan.CheckPlacement(placement)
}
