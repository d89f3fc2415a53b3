package fsm_test

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// script applies commands written as lines of text, and reports their outcomes.
//
//	node N [boot=B]                register
//	joined N                       the session is reconciled
//	lost N · eligible N true|false
//	job R [count=3] [attempts=3] [tolerate=0] [stop_after=1] [timeout=10s] [delay=0s] [exit=2:fail_job]
//	      [split] [allow_empty] [outputs] [publish]
//	      [held] [rerun] [reuse] [env=V] [ops] [only=NODES] [after=R,…] [reads=NAME/OUTPUT,…] [parallelism=N] [coefficient=N]
//	place R N 0-2 [backup] · split R N · merge R N
//	result R N[@SESSION] 0@1=ok 1@1=exit:2 2@1=lost 3@1=prepare [kind=split|merge]
//	result R HOLDER for=EXECUTOR … · result R N 0@1=stopped · 0@1=exit:1+TEXT   with a checkpoint, if the job has [checkpoint]
//	free N R 0@1 … · gone N R 0@1 …  release
//	cancel R · retry R failed|lost|1,3-4 · invalidate R 0@1 …
//	chunk R N ATTEMPT SEQ FIRST COUNT [TEXT] · seal R N ATTEMPT CHUNKS PARTITIONS
//	job R rows=N · chunk R - 0 SEQ FIRST COUNT [TEXT]  rows of its table
//	sealed R N ATTEMPT [TEXT [CID]]  seal the result · published R N ATTEMPT [TEXT]
//	secret put|grant|reseal|delete NAMESPACE NAME [SEALED] [JOB…]  grant takes no value
//	prepare-failed R N [invalid] · image R DIGEST [REGION] · stuck R REASON · delete R · reap R
//	change R [held=true|false] [priority=N] [parallelism=N] [management]
//	quota NAMESPACE RESOURCE=N · job R cores=N · result R N 0@1=preempted   a limit, in thousandths for cores
//	autopilot MIN_QUORUM [INDEX]   other settings have their defaults, but cleanup is off
//	adopt R ATTEMPT [more] SOURCE:0-2=4 …  partitions 0-2 of R from 4-6 of SOURCE; without more it is complete
//	conflict R OUTPUT PATH 0 1 [other]  between the committed outputs of the two partitions, or other outputs
//	drain N [10s] · drained N · undrain N · purge N [force] · move R FROM TO result=ATTEMPT|0@1 …
//	copies R [add=N[@SESSION]] [drop=N] [missing] [waive=WHY[@GENERATION]] [result=ATTEMPT] 0@1 … · holders R · job R copies=1 [files]
//	sealed R N ATTEMPT TEXT copy=N · expire R · restart   the last continues from a snapshot
//	lacking R 0@1 …                note that outputs of a finished run are lost
//	acl bootstrap A [RESET] · acl policy NAME RULES · acl token|global A management|POLICY,… [+1s]
//	acl delete-policy|delete-token NAME · acl reap
//	namespace put|delete NAME [DESCRIPTION]
//	level N                        raise the level of the log
//	region NAME [CLUSTER]          register a region, whose row is called region.NAME
//	job R regions=eu:2,us|eu,us [unreachable=move] [home=us] · job R share=HOME:INDEX[:EPOCH]
//	job R split from=eu,,us · job R split share=… total=N/CHUNKS · job R split share=… lists=RUN:FIRST
//	copy R INDEX SEQ FIRST COUNT · copied R INDEX CHUNKS PARTITIONS   the manifest of a share's home
//	assign R INDEX 0@1 … · drop R INDEX 0@1 … · end R INDEX STATUS   decisions of a share's home
//	silent R REGION · remove-region NAME · accept NAME CLUSTER EPOCH
//	follow CLUSTER|none [INDEX] [continues]  take over access rules of another cluster, if none was written here after the index
//	share CLUSTER [-]policy:NAME[=RULES] [-]namespace:NAME[=TEXT] [-]token:A[=management|POLICY]  changes there; - deletes
//	job R notify=EVENT,… · confirm NUMBER … [NUMBER=PROBLEM|NUMBER=gave-up …] · notices   notices for the receiver in secret hook
//	standing put NAME NEXT [RULE [EVENT,…]] · standing pause|delete NAME · standing resume NAME NEXT   a job with a schedule
//	standing watch NAME [JOB,…]                      a job with a trigger, for new results of these jobs or files
//	start NAME RUN|- [due=MS] [next=MS] [late=MS] [skip=WHY] [missed=DAY,…] [data|changed=INPUT:DIGEST,…]
//	upload … · uploads                               see script.upload
//	time +1s · show R · nodes · settings · access · schedules
type script struct {
	t     testing.TB
	m     *fsm.Machine
	index uint64
	ms    int64
	entry func([]byte) // if set, it is called with every entry of the log
}

func newScript(t testing.TB) *script {
	return &script{t: t, m: fsm.New(state.New(&state.MemoryChunks{})), ms: 1_000_000}
}

func (s *script) snap() *state.Snapshot { return s.m.Store().Snapshot() }

func (s *script) apply(c *fsm.Command) fsm.Reply {
	s.t.Helper()
	c.TimeMs = s.ms
	b, err := fsm.Encode(c)
	if err != nil {
		s.t.Fatal(err)
	}
	if s.entry != nil {
		s.entry(b)
	}
	s.index++
	r, err := s.m.Apply(s.index, b)
	if err != nil {
		s.t.Fatalf("the machine halted: %v", err)
	}
	return r
}

// line runs one line.
func (s *script) line(line string) string {
	s.t.Helper()
	f := strings.Fields(line)
	arg := func(i int) string {
		if i < len(f) {
			return f[i]
		}
		return ""
	}
	switch f[0] {
	case "time":
		d, err := time.ParseDuration(strings.TrimPrefix(arg(1), "+"))
		if err != nil {
			s.t.Fatal(err)
		}
		s.ms += d.Milliseconds()
		return formatReply(s.apply(&fsm.Command{Body: &fsm.Command_AdvanceTime{AdvanceTime: &fsm.AdvanceTime{}}}))
	case "show":
		return s.show(arg(1))
	case "holders":
		return s.holders(arg(1))
	case "restart":
		s.restart()
		return ""
	case "secrets":
		var b strings.Builder
		for x := range s.snap().Secrets() {
			fmt.Fprintf(&b, "%s/%s %s version=%d jobs=%s\n", x.Namespace, x.Name, x.Sealed, x.Version, strings.Join(x.Jobs, ","))
		}
		return b.String()
	case "uploads":
		return s.uploads()
	case "schedules":
		return s.schedules()
	case "notices":
		return s.notices()
	case "settings":
		return fmt.Sprintf("%+v\n", s.snap().Operator())
	case "access":
		return s.access()
	case "nodes":
		var b strings.Builder
		for n := range s.snap().Nodes() {
			fmt.Fprintf(&b, "%s %s session=%d joined=%v eligible=%v%s\n", n.ID, n.Status, n.Session, n.Joined, n.Eligible, formatDrain(n))
		}
		return b.String()
	}
	return formatReply(s.apply(s.command(f, arg)))
}

func (s *script) command(f []string, arg func(int) string) *fsm.Command {
	switch f[0] {
	case "node":
		boot := strings.TrimPrefix(arg(2), "boot=")
		return &fsm.Command{Body: &fsm.Command_RegisterNode{RegisterNode: &fsm.RegisterNode{BootId: boot,
			NodeJson: fmt.Appendf(nil, `{"id":%q,"name":%q,"drivers":[{"name":"mock","healthy":true}]}`, arg(1), arg(1))}}}
	case "standing":
		return s.writeStanding(arg)
	case "upload":
		return s.upload(arg)
	case "start":
		return s.startStanding(f)
	case "confirm":
		return confirmNotices(f[1:])
	case "joined":
		return &fsm.Command{Body: &fsm.Command_Release{Release: &fsm.Release{Node: arg(1), Session: s.session(arg(1)), Reconciled: true}}}
	case "free", "gone":
		r := &fsm.Release{Node: arg(1), Session: s.session(arg(1))}
		if f[0] == "free" {
			r.Free = executions(arg(2), f[3:])
		} else {
			r.Lost = executions(arg(2), f[3:])
		}
		return &fsm.Command{Body: &fsm.Command_Release{Release: r}}
	case "lost":
		return &fsm.Command{Body: &fsm.Command_NodeLost{NodeLost: &fsm.NodeLost{Node: arg(1), Session: s.session(arg(1))}}}
	case "eligible":
		return &fsm.Command{Body: &fsm.Command_SetNodeEligibility{SetNodeEligibility: &fsm.SetNodeEligibility{Node: arg(1),
			Eligible: arg(2) == "true"}}}
	case "job":
		return &fsm.Command{Body: &fsm.Command_RegisterJob{RegisterJob: s.registerJob(f)}}
	case "place", "split", "merge", "reduce":
		p := &fsm.Placement{Run: arg(1), Node: arg(2), Session: s.session(arg(2)), Backup: arg(4) == "backup"}
		p.Kind = map[string]wire.Kind{"place": wire.Kind_KIND_PARTITION, "split": wire.Kind_KIND_SPLIT, "merge": wire.Kind_KIND_MERGE,
			"reduce": wire.Kind_KIND_REDUCE}[f[0]]
		if f[0] == "place" {
			p.First, p.Count = ranges(s.t, arg(3))
		}
		return &fsm.Command{Body: &fsm.Command_ApplyPlan{ApplyPlan: &fsm.ApplyPlan{Placements: []*fsm.Placement{p}}}}
	case "result":
		return &fsm.Command{
			Body: &fsm.Command_CommitPartitions{CommitPartitions: &fsm.CommitPartitions{Results: []*wire.Results{s.results(f[1:])}}},
		}
	case "cancel":
		return &fsm.Command{Body: &fsm.Command_CancelRun{CancelRun: &fsm.CancelRun{Run: arg(1)}}}
	case "retry":
		r := &fsm.RetryRun{Run: arg(1)}
		switch arg(2) {
		case "failed":
		case "lost":
			r.Which = fsm.RetryRun_WHICH_LOST
		default:
			r.Which = fsm.RetryRun_WHICH_PARTITIONS
			r.First, r.Count = ranges(s.t, arg(2))
		}
		return &fsm.Command{Body: &fsm.Command_RetryRun{RetryRun: r}}
	case "adopt":
		return &fsm.Command{Body: &fsm.Command_AdoptOutputs{AdoptOutputs: adoption(s.t, f)}}
	case "region", "assign", "drop", "end", "copy", "copied", "silent", "remove-region", "accept":
		return s.regionCommand(f, arg)
	case "level":
		n, err := strconv.ParseUint(arg(1), 10, 32)
		if err != nil {
			s.t.Fatal(err)
		}
		return &fsm.Command{Body: &fsm.Command_RaiseLevel{RaiseLevel: &fsm.RaiseLevel{Level: uint32(n)}}}
	case "conflict":
		return &fsm.Command{Body: &fsm.Command_NoteConflict{NoteConflict: s.conflict(f)}}
	case "invalidate":
		return &fsm.Command{
			Body: &fsm.Command_InvalidateOutput{InvalidateOutput: &fsm.InvalidateOutput{Outputs: executions(arg(1), f[2:])[0]}},
		}
	case "lacking":
		return &fsm.Command{Body: &fsm.Command_InvalidateOutput{InvalidateOutput: &fsm.InvalidateOutput{Note: true,
			Outputs: executions(arg(1), f[2:])[0]}}}
	case "chunk":
		return &fsm.Command{Body: &fsm.Command_PutChunk{PutChunk: &fsm.PutChunk{Chunk: &wire.ManifestChunk{Run: arg(1), Node: arg(2),
			Session:      s.session(arg(2)),
			SplitAttempt: number(arg(3)), Sequence: number(arg(4)), First: number(arg(5)), Count: number(arg(6)),
			Data: chunkData(arg(7), arg(4))}}}}
	case "seal": // numbers after the partitions name the large ones
		var large []uint32
		for i := range f[min(len(f), 6):] {
			large = append(large, number(arg(6+i)))
		}
		return &fsm.Command{Body: &fsm.Command_SealManifest{SealManifest: &fsm.SealManifest{Seal: &wire.ManifestSeal{Run: arg(1),
			Node: arg(2), Session: s.session(arg(2)),
			SplitAttempt: number(arg(3)), Chunks: number(arg(4)), Partitions: number(arg(5)), Root: s.root(arg(4)), Largest: large}}}}
	case "sealed", "published":
		d := sha256.Sum256([]byte(arg(4)))
		k := &wire.SealResultRequest{Run: arg(1), Node: arg(2), Session: s.session(arg(2)), MergeAttempt: number(arg(3)), Digest: d[:],
			Files: 1, Bytes: 2, Root: arg(5)}
		if r := s.snap().Run(sheaf.RunID(arg(1))); f[0] == "published" && r != nil {
			k.Published, k.Generation = true, r.Generation
		}
		c := &fsm.SealResult{Request: k}
		if second, ok := strings.CutPrefix(arg(5), "copy="); ok {
			k.Root, c.Copy, c.CopySession = "", second, s.session(second)
		}
		return fsm.NewCommand(c)
	case "copies":
		return s.changeCopies(arg(1), f[2:])
	case "expire":
		return fsm.NewCommand(&fsm.DeleteRun{Expire: f[1:]})
	case "acl":
		return &fsm.Command{Body: &fsm.Command_WriteAcl{WriteAcl: s.writeACL(f[1:])}}
	case "follow", "share":
		return &fsm.Command{Body: &fsm.Command_FollowAccess{FollowAccess: s.followAccess(f)}}
	case "namespace":
		return &fsm.Command{Body: &fsm.Command_WriteNamespace{WriteNamespace: &fsm.WriteNamespace{Name: arg(2),
			Description: strings.Join(f[min(len(f), 3):], " "), Delete: arg(1) == "delete"}}}
	case "join-token": // ID POOL NAMESPACES TTL, or ID revoke
		ttl, _ := time.ParseDuration(arg(4))
		return fsm.NewCommand(&fsm.WriteJoinToken{Id: arg(1), Revoke: arg(2) == "revoke", Pool: arg(2),
			Namespaces:   strings.Split(arg(3), ","),
			SecretDigest: make([]byte, 32), TtlMs: ttl.Milliseconds()})
	case "member": // NAME
		return fsm.NewCommand(&fsm.WriteMember{First: true, MemberJson: fmt.Appendf(nil, `{"name":%q,"role":"server","key":"k"}`, arg(1))})
	case "pool": // NAME NAMESPACE, or NAME delete
		return fsm.NewCommand(&fsm.SetOperator{Pool: &fsm.WritePool{Name: arg(1), Delete: arg(2) == "delete",
			PoolJson: fmt.Appendf(nil, `{"name":%q,"max":1,"namespaces":[%q],"node":{"cores":1,"memory":"1GiB"}}`, arg(1), arg(2))}})
	case "pool-node": // NODE POOL
		return fsm.NewCommand(&fsm.RegisterNode{BootId: "a", NodeJson: fmt.Appendf(nil,
			`{"id":%q,"name":%[1]q,"drivers":[{"name":"mock","healthy":true}],"transient":{"pool":%q,"namespaces":["default"]}}`,
			arg(1), arg(2))})
	case "launched": // NODE POOL LAUNCH
		return fsm.NewCommand(&fsm.RegisterNode{BootId: "a", NodeJson: fmt.Appendf(nil,
			`{"id":%q,"name":%[1]q,"transient":{"pool":%q,"namespaces":["default"]},"attributes":{"pool.launch":%q}}`,
			arg(1), arg(2), arg(3))})
	case "slice": // update, block, skip or forget; JOB DAY
		values := sheaf.Params{"day": arg(3)}
		slice := fsm.NewSliceRecord(values, nil)
		return fsm.NewCommand(map[string]fsm.Body{
			"update": &fsm.UpdateSlice{Namespace: "default", Name: arg(2), Modified: 1000, Slice: slice},
			"block":  &fsm.BlockSlice{Namespace: "default", Name: arg(2), Modified: 1000, Slice: slice, Blocked: true, Reason: "gone"},
			"skip":   &fsm.SkipSlice{Namespace: "default", Name: arg(2), Slice: slice},
			"forget": &fsm.ForgetSlices{Namespace: "default", Name: arg(2), Index: 1000, Keys: []string{state.SliceKey(values)}},
		}[arg(1)])
	case "out-of-memory": // NODE
		return fsm.NewCommand(&fsm.NodeOutOfMemory{Node: arg(1)})
	case "reject-task": // RUN ERROR
		return fsm.NewCommand(&fsm.RejectTask{Run: arg(1), Error: arg(2)})
	case "join": // NODE TOKEN KEY [NAMESPACE]
		namespaces := ""
		if arg(4) != "" {
			namespaces = fmt.Sprintf(`,"namespaces":[%q]`, arg(4))
		}
		return fsm.NewCommand(&fsm.RegisterNode{BootId: "a", KeyDigest: arg(3),
			NodeJson: fmt.Appendf(nil, `{"id":%q,"name":%[1]q,"transient":{"token":%q%s}}`, arg(1), arg(2), namespaces)})
	case "secret":
		feature := map[string]fsm.WriteSecret_What{"put": fsm.WriteSecret_WHAT_PUT, "grant": fsm.WriteSecret_WHAT_GRANT,
			"reseal": fsm.WriteSecret_WHAT_RESEAL, "delete": fsm.WriteSecret_WHAT_DELETE}[arg(1)]
		w := &fsm.WriteSecret{What: feature, Namespace: arg(2), Name: arg(3)}
		rest := f[4:]
		if feature == fsm.WriteSecret_WHAT_PUT || feature == fsm.WriteSecret_WHAT_RESEAL {
			w.Sealed, rest = []byte(arg(4)), f[min(len(f), 5):]
		}
		if x := s.snap().Secret(arg(2), arg(3)); feature == fsm.WriteSecret_WHAT_RESEAL && x != nil {
			w.Version = x.Version
			if len(rest) > 0 {
				w.Version, rest = uint64(number(rest[0])), nil
			}
		}
		w.Jobs = rest
		return &fsm.Command{Body: &fsm.Command_WriteSecret{WriteSecret: w}}
	case "prepare-failed":
		c := &fsm.NodePrepareFailed{Run: arg(1), Node: arg(2), Session: s.session(arg(2)), Error: "no such image",
			Invalid: arg(3) == "invalid"}
		if arg(3) == "kind=reduce" {
			c.Kind = wire.Kind_KIND_REDUCE
		}
		return &fsm.Command{Body: &fsm.Command_NodePrepareFailed{NodePrepareFailed: c}}
	case "image":
		return fsm.NewCommand(&fsm.SetImageDigest{Run: arg(1), Digest: arg(2), Region: arg(3)})
	case "stuck":
		return fsm.NewCommand(&fsm.NoteStuck{Run: arg(1), Reason: arg(2)})
	case "delete":
		return &fsm.Command{Body: &fsm.Command_DeleteRun{DeleteRun: &fsm.DeleteRun{Run: arg(1), More: f[min(2, len(f)):]}}}
	case "reap":
		return &fsm.Command{Body: &fsm.Command_ReapRuns{ReapRuns: &fsm.ReapRuns{Runs: f[1:]}}}
	case "quota":
		resource, amount, _ := strings.Cut(arg(2), "=")
		return fsm.NewCommand(fsm.NewWriteQuota(arg(1), state.Quota{Limit: state.Amounts{resource: int64(number(amount))}}))
	case "autopilot":
		a := sheaf.DefaultAutopilot()
		a.CleanupDeadServers, a.MinQuorum = false, number(arg(1))
		index := uint32(0)
		if arg(2) != "" {
			index = number(arg(2))
		}
		return fsm.NewSetOperator(a, uint64(index))
	case "change":
		c := &fsm.ChangeRun{Run: arg(1)}
		for _, x := range f[2:] {
			name, value, _ := strings.Cut(x, "=")
			if name == "management" {
				c.Management = true
				continue
			}
			if name == "held" {
				held := value == "true"
				c.Held = &held
				continue
			}
			n := number(value)
			switch name {
			case "priority":
				c.Priority = &n
			case "parallelism":
				c.Parallelism = &n
			default:
				s.t.Fatalf("unknown change %q", name)
			}
		}
		return &fsm.Command{Body: &fsm.Command_ChangeRun{ChangeRun: c}}
	case "drain":
		c := &fsm.ChangeNode_Drain{}
		if arg(2) != "" {
			d, err := time.ParseDuration(arg(2))
			if err != nil {
				s.t.Fatal(err)
			}
			c.DeadlineMs = s.ms + d.Milliseconds()
		}
		return &fsm.Command{Body: &fsm.Command_ChangeNode{ChangeNode: &fsm.ChangeNode{Node: arg(1),
			Change: &fsm.ChangeNode_Drain_{Drain: c}}}}
	case "drained", "undrain":
		c := &fsm.ChangeNode_EndDrain{Cancel: f[0] == "undrain"}
		return &fsm.Command{Body: &fsm.Command_ChangeNode{ChangeNode: &fsm.ChangeNode{Node: arg(1),
			Change: &fsm.ChangeNode_EndDrain_{EndDrain: c}}}}
	case "tell":
		c := &fsm.ChangeNode_Tell{Avoided: true, Reason: "too much fails there"}
		return &fsm.Command{Body: &fsm.Command_ChangeNode{ChangeNode: &fsm.ChangeNode{Node: arg(1),
			Change: &fsm.ChangeNode_Tell_{Tell: c}}}}
	case "purge":
		c := &fsm.ChangeNode_Purge{Force: arg(2) == "force"}
		return &fsm.Command{Body: &fsm.Command_ChangeNode{ChangeNode: &fsm.ChangeNode{Node: arg(1),
			Change: &fsm.ChangeNode_Purge_{Purge: c}}}}
	case "move":
		m := &fsm.MoveOutputs{From: arg(2), To: arg(3), Outputs: &wire.Executions{Run: arg(1)}}
		for _, x := range f[4:] {
			if a, ok := strings.CutPrefix(x, "result="); ok {
				m.MergeAttempt = number(a)
				continue
			}
			m.Outputs = executions(arg(1), append([]string(nil), f[4:]...))[0]
			break
		}
		return &fsm.Command{Body: &fsm.Command_MoveOutputs{MoveOutputs: m}}
	case "bootstrap":
		return &fsm.Command{Body: &fsm.Command_Bootstrap{Bootstrap: &fsm.Bootstrap{ClusterId: arg(1), Region: arg(2)}}}
	}
	s.t.Fatalf("unknown command %q", f[0])
	return nil
}

func (s *script) session(node string) uint64 {
	if n := s.snap().Node(sheaf.NodeID(node)); n != nil {
		return n.Session
	}
	return 0
}

func formatDrain(n *state.Node) string {
	switch d := n.Drain; {
	case d == nil:
		return ""
	case d.Done != nil:
		return " drained"
	case d.Deadline != nil:
		return fmt.Sprintf(" draining until +%v", d.Deadline.Sub(d.Began))
	}
	return " draining"
}

// root returns the root of chunks whose content is their number.
func (s *script) root(chunks string) []byte {
	h := sha256.New()
	for i := range number(chunks) {
		d := sha256.Sum256(chunkData("", strconv.Itoa(int(i))))
		h.Write(d[:])
	}
	return h.Sum(nil)
}

func (s *script) results(f []string) *wire.Results {
	node, session, old := strings.Cut(f[1], "@")
	x := &wire.Results{Run: f[0], Node: node, Session: s.session(node)}
	if old {
		x.Session = uint64(number(session))
	}
	for _, item := range f[2:] {
		if executor, ok := strings.CutPrefix(item, "executor="); ok {
			x.Executor = executor
			continue
		}
		if k, ok := strings.CutPrefix(item, "kind="); ok {
			x.Kind = map[string]wire.Kind{"split": wire.Kind_KIND_SPLIT, "merge": wire.Kind_KIND_MERGE, "reduce": wire.Kind_KIND_REDUCE}[k]
			continue
		}
		if executor, ok := strings.CutPrefix(item, "for="); ok {
			x.Executor = executor
			continue
		}
		item, checkpoint, saves := strings.Cut(item, "+")
		name, outcome, _ := strings.Cut(item, "=")
		p, a, _ := strings.Cut(name, "@")
		kind, code, _ := strings.Cut(outcome, ":")
		o, failure, exit, digest := sheaf.OutcomeSucceeded, sheaf.FailNone, int32(0), sha256.Sum256([]byte(name))
		switch kind {
		case "ok":
		case "lost":
			o, exit = sheaf.OutcomeLost, -1
		case "stopped":
			o, failure, exit, digest = sheaf.OutcomeLost, sheaf.FailSignal, -1, [32]byte{}
		case "preempted":
			o, failure, exit, digest = sheaf.OutcomeLost, sheaf.FailPreempted, -1, [32]byte{}
		case "exit":
			o, failure, exit = sheaf.OutcomeFailed, sheaf.FailExit, int32(number(code))
		case "prepare":
			o, failure, exit = sheaf.OutcomeFailed, sheaf.FailPrepare, -1
		case "stage":
			o, failure, exit = sheaf.OutcomeFailed, sheaf.FailStage, -1
		case "output":
			o, failure, exit = sheaf.OutcomeFailed, sheaf.FailOutput, -1
		case "driver":
			o, failure, exit = sheaf.OutcomeFailed, sheaf.FailDriver, -1
		default:
			s.t.Fatalf("unknown outcome %q", kind)
		}
		if o == sheaf.OutcomeFailed {
			digest = [32]byte{}
			message := "it did not work"
			if failure == sheaf.FailExit {
				message = "exit code " + code
			}
			x.Text = append(x.Text, &wire.Text{Item: uint32(len(x.Partition)), Message: message, Stderr: "begin\nsorry, " + p + "\n"})
		}
		if saves {
			digest = sha256.Sum256([]byte(checkpoint))
		}
		x.Partition = append(x.Partition, number(p))
		x.Attempt = append(x.Attempt, number(a))
		x.Outcome = append(x.Outcome, byte(o))
		x.Failure = append(x.Failure, byte(failure))
		x.ExitCode = append(x.ExitCode, exit)
		x.StartedMs = append(x.StartedMs, s.ms)
		x.DurationMs = append(x.DurationMs, 10)
		x.CpuMs = append(x.CpuMs, 5)
		x.PeakMemoryKib = append(x.PeakMemoryKib, 64)
		x.Digest = append(x.Digest, digest[:]...)
	}
	return x
}
