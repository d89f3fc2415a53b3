package executor

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/nodefiles"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/client/workerproc"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// protocolMount is where a worker finds its FIFOs, if it may not see the host's files.
const protocolMount = "/run/sheaf-worker"

// workerProcess is the process of a worker. It is an execution of the driver, but not of the core. A [workerConversation] runs the
// protocol with it.
type workerProcess struct {
	slot     *workerSlot
	run      *execution.Run // for which it was started
	driver   *driverpool.Driver
	digest   string
	programs [sha256.Size]byte // of its run, so from before it started
	staging  string            // of its broadcast inputs, whose files it may have by links
	start    *driverpb.Start
	mounts   []*driverpb.Mount // without the one for the protocol
	env      map[string]bool   // NAME=value
	conn     *workerproc.Conn

	requests chan *workerRequest // has space for one; closed by endRequests
	started  chan string         // gets its cgroup, or ""
	traces   chan []byte         // gets the reply to each Cut
	overdue  atomic.Bool         // its time to exit has passed
	gone     chan struct{}       // closed when exited is set
	exited   *driverpb.Exited

	// Owned by the loop.
	ready, closing bool
	failed         bool // it gets no more requests, and processEnded follows
	lost           bool // with its driver
	handled        int  // requests
	startOutput    []byte
}

// startProcess starts a process in a slot. It takes over plain, which would start x as a plain task.
func (w *workerPool) startProcess(slot *workerSlot, x *execution.Execution, plain *driverpb.Start) error {
	d := runState(x.Run)
	w.started++
	conn, err := slot.listen(findSpace(x), plain.Mounts, d.user)
	if err != nil {
		return errors.Join(err, slot.space.Remove())
	}
	p := &workerProcess{
		slot: slot, run: x.Run, driver: d.driver, digest: d.digest, programs: d.programs, staging: findSpace(x).Staging(),
		start: plain, mounts: plain.Mounts, env: map[string]bool{}, conn: conn,
		requests: make(chan *workerRequest, 1),
		started:  make(chan string, 1),
		traces:   make(chan []byte, 1),
		gone:     make(chan struct{}),
	}
	p.adaptCommand(fmt.Sprintf("%s.worker.%d", x.Run.ID, w.started))
	slot.process = p
	w.processes[p.start.Execution] = p
	x.Worker.OutlivesRun = outlivesRun(x)
	p.driver.Start(proto.CloneOf(p.start))
	c := &workerConversation{pool: w, loop: w.loop, process: p}
	timeout := time.Duration(d.job.Task.Worker.StartTimeout)
	w.loop.Go(func() { c.run(timeout) })
	return nil
}

// listen creates the directories and FIFOs for a process whose first execution has the given space and mounts.
func (s *workerSlot) listen(first *sandbox.Space, mounts []*driverpb.Mount, user uint32) (*workerproc.Conn, error) {
	if err := s.space.Create(first, mounts); err != nil {
		return nil, err
	}
	if err := s.space.Chown(first, user); err != nil {
		return nil, err
	}
	return workerproc.Listen(s.space.Dir)
}

// adaptCommand turns the command for a plain task into the one that starts the process.
func (p *workerProcess) adaptCommand(id string) {
	d, start, dir := runState(p.run), p.start, p.slot.space.Dir
	start.Execution, start.WorkDir = id, p.slot.space.Scratch
	start.Share = id // in a kept container, no process copies the program's output
	start.Worker = &driverpb.Worker{Stdout: filepath.Join(dir, workerproc.StdoutPath), Stderr: filepath.Join(dir, workerproc.StderrPath)}

	protocol := filepath.Join(dir, workerproc.ProtocolDir)
	hasOwnRoot := len(start.Mounts) > 0 || d.job.Task.Driver != "exec" || d.isolated
	switch {
	case hasOwnRoot && !d.driver.HostPaths:
		addMounts(start, &driverpb.Mount{Source: protocol, Target: protocolMount, ReadOnly: true})
		protocol = protocolMount
	case d.isolated:
		expose(start, dir)
	}

	start.Env = slices.DeleteFunc(start.Env, d.task.Varies)
	for _, v := range start.Env {
		p.env[v] = true
	}
	if _, set := d.job.Task.Env["PYTHONUNBUFFERED"]; !set { // what stays in a buffer would end up in the log of another partition
		start.Env = append(start.Env, "PYTHONUNBUFFERED=1")
	}
	start.Env = append(start.Env,
		"SHEAF_EXECUTION_ID="+id,
		sheaf.WorkerInVariable+"="+path.Join(protocol, path.Base(workerproc.InPath)),
		sheaf.WorkerOutVariable+"="+path.Join(protocol, path.Base(workerproc.OutPath)))
	slices.Sort(start.Env)
}

// outlivesRun reports whether a process that was started for x can have read nothing that differs in the next run.
func outlivesRun(x *execution.Execution) bool {
	job := runState(x.Run).job
	return !findSpace(x).HasSharedMounts() && !secret.Needed(job) && len(shard.CommonInputs(job)) == 0
}

// workerVersion returns a value that must stay the same for a worker to serve a later run. With reuse it never does, because no trace
// shows whether what the worker has loaded is still current. It runs off the loop.
func workerVersion(run sheaf.RunID, job *sheaf.Job, sources source.Config) (version [sha256.Size]byte) {
	switch {
	case job.Task.Driver != "exec":
		return version
	case job.Reuse:
		return sha256.Sum256([]byte(run))
	}
	return nodefiles.Task{Task: &job.Task, Sources: sources}.WorkerVersion()
}

// matches reports whether the process has been started as plain would start x, apart from what requests carry.
func (p *workerProcess) matches(x *execution.Execution, plain *driverpb.Start) bool {
	d := runState(x.Run)
	mayServe := p.run == x.Run || (p.slot.reservation.OutlivesRun && p.programs == d.programs)
	sameTask := p.digest == d.digest && bytes.Equal(p.start.ConfigJson, plain.ConfigJson) && p.start.MemoryBytes == plain.MemoryBytes
	if !mayServe || !sameTask || p.staging != findSpace(x).Staging() {
		return false
	}
	for _, v := range plain.Env {
		if !p.env[v] && !d.task.Varies(v) {
			return false
		}
	}
	return slices.EqualFunc(p.mounts, plain.Mounts, func(a, b *driverpb.Mount) bool {
		jobFile := a.Target != sheaf.WorkingDir && !strings.HasPrefix(a.Target, "/") // each run has its copy
		return a.Target == b.Target && (a.Source == b.Source || jobFile)
	})
}

func (p *workerProcess) acceptsRequests() bool { return p.ready && !p.closing && !p.failed }

// setStartOutput keeps what the process has printed before it was ready.
func (p *workerProcess) setStartOutput(output []byte) {
	p.startOutput = output
	p.slot.startLog = append(p.slot.startLog, output...)
}

// endRequests lets the process see the end of its requests, after the current one.
func (p *workerProcess) endRequests() {
	if !p.closing {
		p.closing = true
		close(p.requests)
	}
}

func (p *workerProcess) setExited(x *driverpb.Exited) {
	if p.exited == nil {
		p.exited = x
		close(p.gone)
		p.conn.Interrupt(0)
	}
}

func (p *workerProcess) signal(name string, grace time.Duration) {
	p.driver.Signal(p.start.Execution, name, grace)
}

// close asks an idle process to exit, and kills it if it does not.
func (p *workerProcess) close() {
	if p.closing {
		return
	}
	p.endRequests()
	time.AfterFunc(runState(p.run).grace(), func() {
		p.overdue.Store(true)
		p.signal("SIGKILL", 0) // drivers ignore executions that have ended
	})
}

// kill kills the process. p may be nil.
func (p *workerProcess) kill() {
	if p != nil {
		p.endRequests()
		p.signal("SIGKILL", 0)
	}
}
