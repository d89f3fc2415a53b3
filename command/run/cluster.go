package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/connection"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/pipeline"
	"github.com/sheaf-run/agent/command/plan"
	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/command/upload"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// clusterName is the value of -on for the cluster that the connection flags select.
	clusterName = "cluster"
	// stopTimeout bounds the request that stops a run, which continues after Ctrl-C.
	stopTimeout = 10 * time.Second
	// flushTimeout bounds the wait for results before a run is stopped. Tasks that ignore SIGTERM delay Ctrl-C by that much.
	flushTimeout = 5 * time.Second
	// baseFlushPoll and maxFlushPoll bound the backoff of that wait. Each request is a log entry.
	baseFlushPoll, maxFlushPoll = 20 * time.Millisecond, 500 * time.Millisecond
	// waitingDelay is the interval at which a run that has not started is checked for the reason.
	waitingDelay = 5 * time.Second
)

// SubmitFunc submits a run, and repeats the request while its outcome is unknown.
type SubmitFunc func(ctx context.Context, client *api.Client, req api.SubmitRequest) (api.SubmitReply, error)

// transport is how remote tasks get the caller's files, and how theirs get back.
type transport interface {
	// describe is that of target.
	describe(ctx context.Context, spec *flagjob.InPlace) (configure func(*sheaf.Job), err error)
	// attach adds the handling of ended partitions to a submission.
	attach(s *submission)
	close()
}

// clusterTarget runs tasks on the nodes of a cluster.
type clusterTarget struct {
	*Runner
	connect   func(context.Context) (*api.Client, error)
	transport transport
	temporary *temporaryCluster // nil for a standing cluster

	// open sets these.
	client *api.Client
	need   sheaf.Resources
	slots  int

	scratch *outdir.Dir // a hidden directory in the working directory; nil until it is needed
}

func (r *Runner) newClusterTarget(connect func(context.Context) (*api.Client, error)) *clusterTarget {
	t := &clusterTarget{Runner: r, connect: connect}
	if t.transport = (&uploads{clusterTarget: t}); r.remoteFlags.sharedFS {
		t.transport = sharedFS{t}
	}
	return t
}

func (t *clusterTarget) namespace() string {
	if name := t.Conn.Config().Namespace; t.temporary == nil && name != "" && name != connection.All {
		return name
	}
	return sheaf.DefaultNamespace
}

// open returns an error if no node can run a task. The run would wait forever.
func (t *clusterTarget) open(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			t.temporary.close()
		}
	}()
	if t.client, err = t.connect(ctx); err != nil {
		return err
	}
	f := &t.taskFlags
	nodes, meta, err := t.client.Nodes(ctx, api.Read{})
	if err != nil && sheaf.ClassOf(err) != sheaf.Denied { // submitting needs no permission to list nodes
		return err
	}
	if err == nil && t.temporary == nil {
		nodes = append(nodes, t.poolNodes(ctx)...)
	}
	driver := t.chooseDriver(nodes)
	if err != nil && driver == apptainer && !t.remoteFlags.sharedFS {
		t.UI.Warnf("-image uses Apptainer, because your token cannot see which runtime the nodes have\nfor containerd, it needs read-nodes")
	}
	anyReady := slices.ContainsFunc(nodes, func(n sheaf.Node) bool { return n.Status == sheaf.NodeReady })
	nodes = slices.DeleteFunc(nodes, func(n sheaf.Node) bool {
		return n.Status != sheaf.NodeReady || !slices.ContainsFunc(n.Drivers, func(d sheaf.NodeDriver) bool {
			return d.Name == driver && d.Healthy
		})
	})
	if err == nil && len(nodes) == 0 && meta.NextToken == "" && t.temporary == nil { // which may start from zero
		if !anyReady {
			return exit.Errorf(exit.Unplaced, "the cluster has no node that is ready\n"+
				"start a client, or wait until it has joined; `agent node list` shows the nodes")
		}
		return exit.Errorf(exit.Unplaced, "no node of the cluster offers the driver %s, which `agent run` needs\n"+
			"add %q to drivers in the client block of a node's configuration, and restart its agent (see docs/agent.md#client); "+
			"`agent node list` shows the nodes", t.neededDrivers(), driver)
	}
	t.need = localagent.ShellResources(f.cores, f.memory)
	t.need.Devices = f.devices()
	if f.memory == 0 {
		t.need.Memory = max(t.need.Memory, memoryShare(nodes, f.cores))
	}
	t.slots, err = t.probe(ctx, nil)
	return err
}

// poolNodes returns a node without resources for each pool, which has its drivers also while it is at zero.
func (t *clusterTarget) poolNodes(ctx context.Context) (nodes []sheaf.Node) {
	pools, _ := t.client.Pools(ctx) // older servers have none
	for _, p := range pools {
		node := sheaf.Node{Status: sheaf.NodeReady}
		for _, name := range p.WithDefaults().Node.Drivers {
			node.Drivers = append(node.Drivers, sheaf.NodeDriver{Name: name, Healthy: true})
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// probe returns how many tasks with these inputs the nodes can run at a time, or an error if they can run none.
func (t *clusterTarget) probe(ctx context.Context, inputs []sheaf.Input) (slots int, err error) {
	job, err := flagjob.InPlace{Program: "true", Argv: []string{"true"}, Inputs: inputs}.Build(func(job *sheaf.Job) {
		job.Namespace, job.Task.Resources = t.namespace(), t.need
		t.applyImage(job, nil)
		if !t.remoteFlags.sharedFS {
			useWorkspace(job, &sheaf.Workspace{})
		}
	})
	if err != nil {
		return 0, err
	}
	placement, err := t.client.Plan(ctx, *job)
	if err != nil {
		return 0, err
	}
	return placement.Slots, plan.CheckPlacement(placement)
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

func (t *clusterTarget) concurrency() int { return max(t.slots, 1) }

func (t *clusterTarget) describe(ctx context.Context, spec *flagjob.InPlace) (func(*sheaf.Job), error) {
	env, err := t.forwardedEnv()
	if err == nil && len(spec.Inputs) > 0 { // URLs
		_, err = t.probe(ctx, spec.Inputs)
	}
	if err != nil {
		return nil, err
	}
	configure, err := t.transport.describe(ctx, spec)
	if err != nil {
		return nil, err
	}
	maps.Copy(env, t.command.Functions())
	return func(job *sheaf.Job) {
		job.Task.Resources = t.need
		t.adapt(job, env)
		configure(job)
	}, nil
}

// adapt applies -namespace and -j to a job, and gives its exec tasks those of the caller's variables that they do not set.
func (t *clusterTarget) adapt(job *sheaf.Job, env map[string]string) {
	job.Namespace = t.namespace()
	if t.taskFlags.jobs > 0 {
		job.Parallelism = &sheaf.Parallelism{Constant: t.taskFlags.jobs}
	}
	for _, task := range job.Tasks() {
		if task.Driver == "exec" {
			pipeline.AddTaskEnv(task, env)
		}
	}
}

// forwardedEnv returns the caller's variables that remote tasks get.
func (r *Runner) forwardedEnv() (map[string]string, error) {
	if r.taskFlags.on == slurmName && r.setupFlags.image.driver == "" { // its clients have them all, but not their containers
		return map[string]string{}, nil
	}
	return callerEnv(func(name string) bool {
		return name == "LANG" || name == "TZ" || strings.HasPrefix(name, "LC_") || slices.Contains(r.taskFlags.envText, name)
	})
}

// callerEnv returns some of the caller's variables, to be sent with a job.
func callerEnv(wanted func(name string) bool) (map[string]string, error) {
	env := map[string]string{}
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if !wanted(name) {
			continue
		}
		if !utf8.ValidString(value) { // a job is JSON
			return nil, exit.Usagef("cannot send the variable %s: its value is not UTF-8\nset it with -env %[1]s=VALUE",
				output.Escape(name))
		}
		env[name] = value
	}
	return env, nil
}

func (t *clusterTarget) run(ctx context.Context, job *sheaf.Job, follow func(context.Context, submission) error) (err error) {
	if t.remoteFlags.sharedFS {
		if err := t.shareCheckpoints(job); err != nil {
			return err
		}
	}
	id := sheaf.NewRunID(job.Name)
	t.findURLs = newURLFinder(ctx, t.client, string(id))
	keeper := t.newKeeper(ctx)
	defer keeper.Close()
	if err := keeper.Resolve(ctx, job, t.uploadProgress); err != nil {
		return err
	}
	if t.uploadsFiles() && t.taskFlags.on != containerd { // the archive of -image
		if err := keeper.ResolvePrograms(ctx, job, t.uploadProgress); err != nil {
			return err
		}
	}
	if err := t.replaceUnfinished(ctx, id); err != nil {
		return err
	}
	if err := t.recordOrphan(id); err != nil {
		return err
	}
	defer t.Linger(ctx)()
	reply, err := t.Submit(ctx, t.client, api.SubmitRequest{ID: id, Job: *job})
	if err == nil {
		t.saveLast(reply.Run)
		t.UI.WarnEscaped(reply.Warning)
		if t.remoteFlags.detach {
			return t.printDetached(reply.Run)
		}
		s := submission{client: t.client, id: string(id), beforeStop: func(ctx context.Context) { t.flush(ctx, string(id)) }}
		if t.holdsStdout() {
			s.spool = t.spoolPrefix
		}
		t.transport.attach(&s)
		waitCtx, cancel := context.WithCancel(ctx)
		defer cancel()
		go t.explainWaiting(waitCtx, s.id)
		err = t.temporary.whileSupplied(ctx, func(ctx context.Context) error { return follow(ctx, s) })
	}
	if t.sharesCheckpoints() {
		t.temporary.stopNodes() // stopped tasks save theirs
	}
	e, ok := errors.AsType[*sheaf.Error](err)
	if err == nil || t.temporary != nil || reply.Run.ID == "" && ok && (e.Unsent || sheaf.ClassOf(err) != sheaf.Unavailable) {
		t.forgetOrphan()
	} else if t.remoteFlags.sharedFS && t.journal != nil && t.out != nil {
		t.leavesOut = true
	}
	if t.temporary != nil { // its runs end with it
		return err
	}
	if err != nil && (reply.Run.ID != "" || !ok || !e.Unsent) {
		if stopErr := t.stop(ctx, string(id)); stopErr != nil && sheaf.ClassOf(stopErr) != sheaf.Denied {
			t.UI.Warnf("run %s may continue: %v\nagent job stop %s", id, stopErr, t.Conn.RunArgs(id))
			return err
		}
	}
	if t.state != nil {
		_ = os.Remove(filepath.Join(t.state.Path, unfinishedFile)) // otherwise the next run finds that this one has ended
	}
	return err
}

// saveLast makes `last` refer to a run that outlives this command.
func (t *clusterTarget) saveLast(run sheaf.RunStub) {
	if t.temporary == nil {
		t.Conn.SaveLastRun(run)
	}
}

// uploadProgress returns the function that shows the progress of an upload.
func (r *Runner) uploadProgress(label string) func(upload.Progress) {
	if r.UI.Quiet {
		return nil
	}
	return upload.Printer(r.UI.Stderr, label)
}

// flush stops the tasks of a run in order, and waits for the results of those that have exited. Stopping the run would discard them.
func (t *clusterTarget) flush(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	if evict(ctx, t.client, id) != nil && !errors.Is(ctx.Err(), context.Canceled) { // the collector cancels it at the end of the run
		t.UI.Warnf("some tasks have not reported their end: if they have just succeeded, their results are discarded")
	}
}

func (t *clusterTarget) stop(ctx context.Context, id string) error { return stopRun(ctx, t.client, id) }

// stopRun stops a run, unless it has ended or does not exist.
func stopRun(ctx context.Context, client *api.Client, id string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if _, err := client.Stop(ctx, id); sheaf.ClassOf(err) != sheaf.Conflict && sheaf.ClassOf(err) != sheaf.NotFound {
		return err
	}
	return nil
}

func (t *clusterTarget) printDetached(run sheaf.RunStub) error {
	if ok, err := t.UI.Encode(run, string(run.ID)); ok {
		return err
	}
	_, err := fmt.Fprintln(t.UI.Stdout, run.ID)
	t.UI.Hintf("to follow it: agent job status -watch %s", t.Conn.RunArgs(run.ID))
	return err
}

// explainWaiting says once why no task has started, as on a busy cluster.
func (t *clusterTarget) explainWaiting(ctx context.Context, id string) {
	for t.taskFlags.on != slurmName && wait.Sleep(ctx, waitingDelay) == nil { // its launcher reports Slurm's reason
		s, _, err := t.client.Summary(ctx, id, api.Read{})
		if p := s.Partitions; p.Running+p.Succeeded+p.Failed > 0 {
			return
		}
		if err == nil && len(s.Waiting) > 0 {
			t.UI.Hintf("waiting: %s", output.Escape(strings.Join(s.Waiting, "; ")))
			return
		}
	}
}

// openScratch returns a hidden directory on the file system of the working directory, if that is writable. The next run removes it after
// a kill.
func (t *clusterTarget) openScratch() (*outdir.Dir, error) {
	if t.scratch != nil {
		return t.scratch, nil
	}
	dir := outdir.New(".")
	err := dir.Open()
	if err != nil && !t.remoteFlags.sharedFS {
		dir = outdir.New(os.TempDir())
		err = dir.Open()
	}
	if err == nil && t.remoteFlags.sharedFS {
		err = dir.Share()
	}
	if err != nil {
		return nil, fmt.Errorf("create a temporary directory: %w", err)
	}
	t.scratch = dir
	t.removeAfterKill(dir)
	return dir, nil
}

// spoolPrefix returns how the names of the files begin in which logs wait for their turn.
func (t *clusterTarget) spoolPrefix() (string, error) {
	dir, err := t.openScratch()
	if err != nil {
		return "", err
	}
	return dir.Hidden("log-"), nil
}

func (t *clusterTarget) close() {
	t.temporary.close()
	t.closeRun()
}

// closeRun removes what a run has left on this machine.
func (t *clusterTarget) closeRun() {
	t.transport.close()
	if t.scratch != nil {
		_ = t.scratch.Close() // otherwise the next run removes it
	}
}
