package simtest

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// user submits runs and changes them.
type user struct {
	w    *world
	runs []submission
}

type submission struct {
	id            string
	job           []byte
	partitions    int
	namespace     string
	held          bool // submitted as paused
	rerun         bool
	mayBeRejected bool // may be rejected: the run before it, or its nodes, may not exist
	rejected      bool
	acked         bool // acknowledged: from now on the run must exist
	deleted       bool
}

func (u *user) partitions(run string) int {
	for _, r := range u.runs {
		if r.id == run {
			return r.partitions
		}
	}
	return 0
}

func (u *user) start() {
	for range 2 {
		u.submit()
	}
	u.act()
}

// act occasionally performs one action, until the faults end.
func (u *user) act() {
	w := u.w
	if w.faultsStopped {
		return
	}
	w.after(w.between(150, 900), u.act)
	n := w.rng.IntN(20)
	if n < 6 && len(u.runs) < 8 {
		u.submit()
		return
	}
	r := &u.runs[w.rng.IntN(len(u.runs))]
	switch n {
	case 6: // submit the same job again, or another one with the same ID
		u.put(r, r.acked && w.chance(3))
	case 7:
		u.propose(fsm.NewCommand(&fsm.CancelRun{Run: r.id}))
	case 8, 9, 10, 11:
		c := &fsm.RetryRun{Run: r.id, Which: fsm.RetryRun_Which(w.rng.IntN(3))}
		if c.Which == fsm.RetryRun_WHICH_PARTITIONS {
			c.First, c.Count = []uint32{uint32(w.rng.IntN(6))}, []uint32{uint32(w.rng.IntN(5))}
		}
		if w.maxLevel >= level.Commands && w.seededHash("retry %d", w.now)%4 == 0 {
			c.Memory = 2 << 20
		}
		w.out.Retries++
		u.propose(fsm.NewCommand(c))
	case 12:
		node := w.clients[w.rng.IntN(len(w.clients))].id
		c := eligible(node)
		c.GetSetNodeEligibility().Eligible = w.chance(2)
		u.propose(c)
	case 13:
		u.propose(fsm.NewCommand(&fsm.SetImageDigest{Run: r.id,
			Digest: fmt.Sprintf("sha256:%d", w.rng.IntN(2))}))
	case 14:
		node := w.clients[w.rng.IntN(len(w.clients))]
		c := &fsm.NodePrepareFailed{Run: r.id, Node: string(node.id), Session: node.session, Error: "no such image", Invalid: w.chance(8)}
		if s := w.snap().Run(sheaf.RunID(r.id)); s != nil && s.Status == sheaf.RunReducing {
			c.Kind = wire.Kind_KIND_REDUCE
		}
		u.propose(fsm.NewCommand(c))
	case 16, 17, 18:
		u.propose(u.adjust(r.id))
	case 15:
		if s := w.snap().Run(sheaf.RunID(r.id)); s != nil && s.Status.Terminal() && w.chance(2) {
			if free, _ := w.snap().Deletable([]sheaf.RunID{s.ID}); len(free) == 0 { // rejected, unless nobody needs it by then
				u.propose(fsm.NewCommand(&fsm.DeleteRun{Run: r.id}))
				r.deleted = true
				return
			}
			r.deleted = true
			u.propose(fsm.NewCommand(&fsm.DeleteRun{Run: r.id}))
			id := r.id
			w.after(w.between(100, 3000), func() { // by then no submission of it is in transit
				u.propose(fsm.NewCommand(&fsm.ReapRuns{Runs: []string{id}}))
			})
		}
	}
}

// adjust changes the scheduling of a run.
func (u *user) adjust(run string) *fsm.Command {
	w := u.w
	c := &fsm.ChangeRun{Run: run}
	if w.chance(2) {
		held := w.chance(2)
		c.Held = &held
	}
	if w.chance(3) {
		n := uint32(w.rng.IntN(102))
		c.Priority = &n
	}
	if w.chance(3) {
		n := uint32(w.rng.IntN(6))
		c.Parallelism = &n
	}
	w.out.Changes++
	return fsm.NewCommand(c)
}

// resumeAll releases all paused runs after the faults have ended.
func (u *user) resumeAll() {
	held := false
	for r := range u.w.snap().LiveRuns() {
		if r.Paused() {
			u.propose(fsm.NewCommand(&fsm.ChangeRun{Run: string(r.ID), Held: &held}))
		}
	}
	u.w.after(500, u.resumeAll)
}

// propose proposes a command once, if there is a leader.
func (u *user) propose(c *fsm.Command) {
	if l := u.w.leader; l != nil {
		l.propose(c, nil)
	}
}

// namespaces lists the namespaces to which users submit.
var namespaces = []string{"space0", "space1"}

func (u *user) submit() {
	w := u.w
	n := 1 + w.rng.IntN(40)
	if w.identicalInputs() {
		n = 1 + int(w.out.Seed/6%maxIdenticalPartitions)
	}
	namespace := namespaces[w.rng.IntN(len(namespaces))]
	if w.snap().Namespace(namespace) == nil {
		namespace = sheaf.DefaultNamespace // the leader has not created it yet
	}
	job := sheaf.Job{Name: fmt.Sprintf("job%d", w.rng.IntN(3)), Type: sheaf.JobBatch, Namespace: namespace, Datacenters: []string{"*"},
		Priority: 1 + w.rng.IntN(100), Isolation: sheaf.IsolationPartition,
		Task: sheaf.Task{Name: "t", Driver: "mock", Network: sheaf.NetworkNone,
			Resources: sheaf.Resources{CPU: 100, Memory: 1 << 20, Disk: 1 << 20, Pids: 4}},
		Retry: sheaf.Retry{Attempts: 1 + w.rng.IntN(4), Delay: sheaf.Duration(time.Duration(w.rng.IntN(3)) * 200 * time.Millisecond),
			Backoff: sheaf.BackoffExponential, MaxDelay: sheaf.Duration(time.Second), OtherNode: w.chance(2)},
		Failure: sheaf.Failure{Tolerate: sheaf.Threshold{Count: w.rng.IntN(3)}},
	}
	sameJob := w.out.Seed%3 == 0 // most runs of these seeds are of one job
	if sameJob && !w.chance(5) || w.chance(3) {
		job.Split = &sheaf.Split{Glob: "/*", BatchSize: 1, AllowEmpty: w.chance(2)}
		if w.chance(10) {
			n = 0
		}
		job.Reuse = sameJob || w.chance(2)
		if job.Reuse {
			job.Name, job.Namespace = "reused", sheaf.DefaultNamespace
			if w.chance(6) {
				job.Task.Env = map[string]string{"V": "other"}
			}
		}
	} else {
		job.Count = n
	}
	sub := submission{id: fmt.Sprintf("run%d", len(u.runs)), held: w.chance(10), rerun: job.Reuse && w.chance(6)}
	switch w.rng.IntN(4) {
	case 0:
		job.Parallelism = &sheaf.Parallelism{Constant: 1 + w.rng.IntN(5)}
	case 1:
		job.Parallelism = &sheaf.Parallelism{Coefficient: 0.25 + w.rng.Float64()*2}
	}
	if !job.Reuse && w.chance(6) {
		job.Type, job.Split, job.Count = sheaf.JobOps, nil, 0
		sub.mayBeRejected = true
	}
	if len(u.runs) > 0 && w.chance(4) {
		before := u.runs[w.rng.IntN(len(u.runs))]
		job.Namespace, job.After = before.namespace, []string{before.id}
		if w.chance(2) {
			job.After = append(job.After, fmt.Sprintf("job%d", w.rng.IntN(3)))
		}
		sub.mayBeRejected = true
	}
	if sameJob || !w.chance(3) {
		job.Outputs = []sheaf.Output{{Name: "o", Path: "/o", Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError}}
	}
	if len(job.Outputs) > 0 && w.seededHash("reduce %s", sub.id)%3 == 0 {
		job.Reduce = &sheaf.Reduce{Name: "r", Task: job.Task,
			Outputs: []sheaf.Output{{Name: "p", Path: "/p", Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError}}}
	}
	if len(job.Outputs) > 0 && w.seededHash("publish %s", sub.id)%2 == 0 {
		job.Publish = &sheaf.Publish{To: "s3://results"}
	}
	if w.chance(4) {
		job.Failure.StopAfter = &sheaf.Threshold{Count: 1 + w.rng.IntN(3)}
	}
	if !sameJob && w.chance(4) {
		job.Failure.OnExit = []sheaf.ExitPolicy{
			{Codes: []int{1}, Action: []string{sheaf.ActionRetry, sheaf.ActionFailPartition, sheaf.ActionIgnore}[w.rng.IntN(3)]},
			{Codes: []int{2}, Action: []string{sheaf.ActionRetry, sheaf.ActionFailJob}[w.rng.IntN(2)]}}
	}
	if w.maxLevel >= level.Commands && job.Type != sheaf.JobOps && w.seededHash("memory %s", sub.id)%3 == 0 {
		job.Retry.MaxMemory = 3 << 20
	}
	job.Task.Checkpoint = w.hasPools() && !job.Reuse && w.seededHash("checkpoint %s", sub.id)%2 == 0
	if w.hasCopies() && w.seededHash("copies %s", sub.id)%8 == 0 {
		job.Copies = 1
	}
	if w.chance(6) {
		job.Timeout = sheaf.Duration(time.Duration(1+w.rng.IntN(8)) * time.Second)
	}
	b, err := json.Marshal(job)
	if err != nil {
		panic(err)
	}
	sub.job, sub.partitions, sub.namespace = b, n, job.Namespace
	u.runs = append(u.runs, sub)
	u.put(&u.runs[len(u.runs)-1], false)
}

// put submits a run until it is acknowledged. If other is set, it once tries another job with the run's ID.
func (u *user) put(r *submission, other bool) {
	w, id, body := u.w, r.id, r.job
	if other {
		body = append([]byte(" "), body...)
	}
	l := w.leader
	if r.deleted {
		return
	}
	if l == nil {
		if !other {
			w.after(w.between(200, 600), func() { u.put(u.find(id), false) })
		}
		return
	}
	answered := false
	l.propose(fsm.NewCommand(&fsm.RegisterJob{Run: id, JobJson: body, Held: r.held,
		Rerun: r.rerun, Submitter: w.submitter(id)}), func(rep fsm.Reply) {
		answered = true
		r := u.find(id)
		if other && r.acked && rep.Err == nil {
			w.fail("run %s was registered again with another job", id)
		}
		if !other && rep.Err != nil && !r.deleted && (r.acked || !r.mayBeRejected) {
			w.fail("run %s is rejected: %v", id, rep.Err)
		}
		r.acked = r.acked || !other && rep.Err == nil
		r.rejected = !other && rep.Err != nil
	})
	if !other {
		w.after(w.between(500, 900), func() {
			if !answered { // the leader is gone: repeat the request
				w.out.Duplicates++
				u.put(u.find(id), false)
			}
		})
	}
}

func (u *user) find(id string) *submission {
	for i := range u.runs {
		if u.runs[i].id == id {
			return &u.runs[i]
		}
	}
	panic("no run " + id)
}

func eligible(node sheaf.NodeID) *fsm.Command {
	return fsm.NewCommand(&fsm.SetNodeEligibility{Node: string(node),
		Eligible: true})
}
