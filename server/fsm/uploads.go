package fsm

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// uploadURL finds the uploads in a standing job, including those that are defaults of parameters.
var uploadURL = lazy.Regexp(`upload://[\w.-]+/[0-9a-f]{64}`)

// StandingUploads returns the URLs of the uploads in an encoded standing job.
func StandingUploads(jobJSON []byte) []string { return uploadURL.FindAllString(string(jobJSON), -1) }

func (c *WriteUpload) effects(e *Effects) {
	e.addRun(c.GetBeginPack().GetRun())
	e.addRun(c.GetCommitPack().GetRun())
	e.DeletesAnyRun = c.GetExpire() != nil
}

func (s *step) writeUpload(c *WriteUpload) error {
	if s.Level() < level.Travel {
		return sheaf.Conflict.Errorf("uploads need level %d of the log, and it is at level %d", level.Travel, s.Level())
	}
	switch x := c.Step.(type) {
	case *WriteUpload_BeginPack_:
		return s.beginPack(x.BeginPack)
	case *WriteUpload_CommitPack_:
		return s.commitPack(x.CommitPack)
	case *WriteUpload_Put_:
		return s.putUpload(x.Put)
	case *WriteUpload_Expire_:
		return s.expireUploads(x.Expire.BeforeMs)
	}
	return sheaf.Invalid.New("the command has no step of an upload")
}

func (s *step) checkOpenNamespace(name string) error {
	if n := s.Namespace(name); n == nil || n.Closed {
		return sheaf.Invalid.Errorf("there is no namespace %q", name).WithField("namespace").
			WithHint("`agent namespace list` lists the existing ones")
	}
	return nil
}

// beginPack creates the run of a pack. The run is finished from the start, so that nothing schedules it, and its deletion removes
// whatever an interrupted transfer has left.
func (s *step) beginPack(c *WriteUpload_BeginPack) error {
	id := sheaf.RunID(c.Run)
	if sheaf.CheckName("run", c.Run) != nil || len(c.Sha256) != sha256.Size || s.Peek(id) != nil || s.Tombstone(id) != nil {
		return sheaf.Invalid.Errorf("pack %q has no digest or no new ID", c.Run)
	}
	if err := s.checkOpenNamespace(c.Namespace); err != nil {
		return err
	}
	if err := s.CheckStored(c.Namespace, int64(c.Size)); err != nil && !s.HasPack(c.Namespace, c.Sha256) {
		return err
	}
	// The JSON is written out here, since that of a whole job changes between versions.
	r := &state.Run{ID: id, Job: new(sheaf.Job), Status: sheaf.RunSucceeded, Generation: 1, SubmittedMs: s.TimeMs(), EndedMs: s.TimeMs(),
		JobJSON: fmt.Appendf(nil, `{"name":%q,"namespace":%q,"count":1}`, state.PackName(c.Sha256), c.Namespace)}
	if err := json.Unmarshal(r.JobJSON, r.Job); err != nil {
		return sheaf.Invalid.New("the job of the pack cannot be read").WithCause(err)
	}
	r.Manifest.Bytes = c.Size
	s.InsertRun(r)
	return nil
}

func (s *step) commitPack(c *WriteUpload_CommitPack) error {
	r, n := s.Run(sheaf.RunID(c.Run)), s.Node(sheaf.NodeID(c.Node))
	switch {
	case r == nil || !r.IsPack() || r.Partitions != nil || len(c.OutputDigest) != len(table.Digest{}):
		return sheaf.Conflict.Errorf("pack %q is not being stored", c.Run)
	case n == nil || n.Drain != nil && n.Drain.Done != nil: // nothing would move the pack from there
		return sheaf.Unavailable.Errorf("node %s has left", c.Node).WithHint(sheaf.HintTryAgain)
	}
	r.Change().Partitions = table.New(1)
	r.Table().Set(0, table.Row{State: sheaf.PartitionSucceeded, Fence: 1, Attempt: 1, Node: n.Number, Output: table.Digest(c.OutputDigest)})
	return nil
}

func (s *step) putUpload(c *WriteUpload_Put) error {
	u := state.NewUpload(c.Namespace, c.Packs, c.Indexes)
	if len(c.Packs)%sha256.Size != 0 || c.Indexes == 0 || int(c.Indexes) > u.Len() {
		return sheaf.Invalid.New("the list of packs is malformed")
	}
	if err := s.checkOpenNamespace(c.Namespace); err != nil {
		return err
	}
	for i := range u.Len() {
		if !s.HasPack(c.Namespace, u.Pack(i)) {
			return sheaf.Unavailable.Errorf("pack %x is missing", u.Pack(i)).WithHint(sheaf.HintTryAgain)
		}
	}
	s.UseUpload(*u)
	return nil
}

// expireUploads marks the uploads that runs and standing jobs refer to as used, and deletes those that were last used before a time.
// Then it deletes the packs from before that time that are lost, or that no upload has.
func (s *step) expireUploads(beforeMs int64) error {
	referenced := map[string]bool{}
	var packs []*state.Run
	for r := range s.Runs() {
		for _, url := range r.Job.Uploads() {
			referenced[url] = true
		}
		if r.IsPack() && r.EndedMs < beforeMs {
			packs = append(packs, r)
		}
	}
	for _, x := range s.AllStanding() {
		for _, url := range StandingUploads(x.JobJSON) {
			referenced[url] = true
		}
	}
	type packKey struct{ namespace, name string }
	needed := map[packKey]bool{}
	for _, u := range s.Uploads() {
		if referenced[u.URL] {
			s.UseUpload(*u)
		} else if u.UsedMs < beforeMs {
			s.DeleteUpload(u)
			continue
		}
		namespace := u.Namespace()
		for i := range u.Len() {
			needed[packKey{namespace, state.PackName(u.Pack(i))}] = true
		}
	}
	for _, r := range packs {
		if needed[packKey{r.Job.Namespace, r.Job.Name}] && r.Partitions != nil && len(r.Lost) == 0 {
			continue
		}
		if err := s.deleteWithTombstone(s.Run(r.ID)); err != nil {
			return err
		}
	}
	return nil
}

// useUploads records that a job refers to its uploads, or returns why it cannot read one.
func (s *step) useUploads(job *sheaf.Job) error {
	if s.Level() < level.Travel {
		return nil
	}
	return s.UseUploads(job)
}
