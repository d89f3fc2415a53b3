package fsm

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// maxWarnings limits how many warnings of a split are kept.
const maxWarnings = 100

// putChunk stores the next chunk of a manifest. It ignores a chunk that is already stored. If chunks are missing before this one, the reply
// reports where to resume.
func (s *step) putChunk(c *PutChunk) error {
	k := c.Chunk
	if k == nil {
		return sheaf.Invalid.New("there is no chunk")
	}
	r := s.Run(sheaf.RunID(k.Run))
	if r == nil {
		return s.runNotFound(k.Run)
	}
	if len(k.Data) == 0 || len(k.Data) > state.MaxChunk {
		return sheaf.Invalid.Errorf("a chunk has %d bytes", len(k.Data)).WithLimitf("1 to %d", state.MaxChunk)
	}
	if k.SplitAttempt == state.RowsAttempt {
		return s.putRows(r, k)
	}
	if draft := currentDraft(r.Run); draft.writer == k.SplitAttempt && draft.priorChunks+int(k.Sequence) < len(r.Manifest.Chunks) {
		if r.Manifest.Chunks[draft.priorChunks+int(k.Sequence)].Digest != sha256.Sum256(k.Data) {
			return sheaf.Conflict.Errorf("chunk %d of run %s, split attempt %d, exists with other content",
				k.Sequence, k.Run, k.SplitAttempt)
		}
		s.reply.Contiguous, s.reply.Sealed = uint32(len(r.Manifest.Chunks)-draft.priorChunks), r.Manifest.Sealed
		return nil
	}
	if err := s.checkSplitWriter(r, k.SplitAttempt, k.Node, k.Session); err != nil {
		return err
	}
	return s.addChunk(r, k)
}

// draft is the part of a manifest that one split writes. A run over several regions has a split for each group of inputs,
// and the draft follows the chunks of earlier groups.
type draft struct {
	writer      uint32 // the split attempt that wrote the latest chunk
	priorChunks int    // the number of earlier chunks
	first       uint32 // the partition with which the draft begins
}

func currentDraft(r *state.Run) draft {
	d := draft{writer: r.Manifest.Attempt, first: r.FirstListed()}
	if r.Spread != nil {
		d.writer, d.priorChunks = r.Spread.Writer, int(r.Spread.Chunks)
	}
	return d
}

// addChunk adds a chunk to the draft of a split attempt, and drops the draft of an earlier attempt. If chunks are missing before this one,
// it only reports where to resume.
func (s *step) addChunk(r *state.RunTxn, k *wire.ManifestChunk) error {
	d := currentDraft(r.Run)
	m := &r.Change().Manifest
	if d.writer != k.SplitAttempt {
		if r.Spread != nil {
			s.writableSpread(r).Writer = k.SplitAttempt
		}
		m.Chunks = slices.Clip(m.Chunks[:d.priorChunks])
		if d.priorChunks == 0 {
			m.Attempt = k.SplitAttempt
			if err := s.Chunks().Delete(r.ID, k.SplitAttempt, state.RowsAttempt); err != nil {
				return fmt.Errorf("delete an abandoned manifest: %w", err)
			}
		}
	}
	s.reply.Contiguous = uint32(len(m.Chunks) - d.priorChunks)
	if k.Sequence > s.reply.Contiguous {
		return nil
	}
	next := state.Chunk{First: d.first, Count: k.Count, Length: uint32(len(k.Data)), Digest: sha256.Sum256(k.Data)}
	if n := len(m.Chunks); n > 0 {
		last := m.Chunks[n-1]
		next.Offset, next.First = last.Offset+int64(last.Length), last.First+last.Count
	}
	if next.First != k.First || uint64(next.First)+uint64(next.Count) > sheaf.MaxPartitions {
		return sheaf.Invalid.Errorf("chunk %d of run %s holds partitions %d+%d, where %d is next and %d the most",
			k.Sequence, k.Run, k.First, k.Count, next.First, sheaf.MaxPartitions)
	}
	if err := s.Chunks().Put(r.ID, m.Attempt, next.Offset, k.Data); err != nil {
		return fmt.Errorf("store a chunk of a manifest: %w", err)
	}
	m.Chunks = append(m.Chunks, next)
	s.reply.Contiguous++
	return nil
}

// checkSplitWriter rejects any writer except the run's valid split.
func (s *step) checkSplitWriter(r *state.RunTxn, attempt uint32, node string, session uint64) error {
	n := s.Node(sheaf.NodeID(node))
	switch {
	case n == nil || !r.Split.Valid(attempt, n.Number):
		s.reply.Verdict = wire.Verdict_VERDICT_SUPERSEDED
		if r.Status == sheaf.RunCancelled {
			s.reply.Verdict = wire.Verdict_VERDICT_CANCELLED
		}
		return sheaf.Conflict.Errorf("split attempt %d of run %s on node %s is not valid any more", attempt, r.ID, node)
	case n.Session != session:
		s.reply.Verdict = wire.Verdict_VERDICT_RESEND
		return sheaf.Conflict.Errorf("session %d of node %s is over; it is %d", session, node, n.Session)
	}
	return nil
}

// sealManifest creates the partitions.
func (s *step) sealManifest(c *SealManifest) error {
	k := c.Seal
	if k == nil {
		return sheaf.Invalid.New("there is no seal")
	}
	r := s.Run(sheaf.RunID(k.Run))
	if r == nil {
		return s.runNotFound(k.Run)
	}
	if m := r.Manifest; m.Sealed && m.Attempt == k.SplitAttempt && string(m.Root[:]) == string(k.Root) || hasListed(r.Run, k.SplitAttempt) {
		s.reply.Sealed, s.reply.Verdict = true, wire.Verdict_VERDICT_ALREADY
		s.reply.Contiguous = k.Chunks
		return nil
	}
	if err := s.checkSplitWriter(r, k.SplitAttempt, k.Node, k.Session); err != nil {
		return err
	}
	if err := s.sealDraft(r, k); err != nil {
		return err
	}
	s.reply.Sealed, s.reply.Contiguous = true, k.Chunks
	s.reply.Verdict = wire.Verdict_VERDICT_COMMITTED
	if input := recordVersions(r, k); input != "" {
		remedy := "copy it with `rsync -a`, which keeps the modification times, or upload it"
		if slices.ContainsFunc(r.Job.Inputs, func(in sheaf.Input) bool { return in.Name == input && in.ByContent }) {
			remedy = "copy one of them to the others, or upload it"
		}
		s.stop(r, state.StopSplit, fmt.Sprintf("regions have different versions of broadcast input %q: %s", input, remedy))
		return nil
	}
	if r.Spread != nil && !s.finishListing(r, k) {
		return nil
	}
	if r.IsDownstream() {
		if err := s.LoadLinks(r); err != nil {
			return err
		}
	}
	if err := s.dropRows(r); err != nil {
		return err
	}
	row := r.Change()
	row.Manifest.Sealed, row.Split.Active, row.Split.Done = true, false, true
	parts := int(row.Manifest.Partitions)
	if r.Share == nil && parts == 0 && !r.Job.Split.AllowEmpty && !r.IsDownstream() { // a count is never 0
		s.stop(r, state.StopSplit, "the split matched nothing")
		return nil
	}
	if comparesByRegion := r.Spread != nil && r.Job.Reuse; row.Image == "" && !comparesByRegion {
		row.Image = k.ImageDigest
	}
	if r.Share != nil {
		return nil // its home takes the manifest
	}
	row.Partitions = table.New(parts)
	row.Reuse.Pending = r.Job.Reuse && !r.Rerun && parts > 0
	row.Status = sheaf.RunRunning
	if r.IsDownstream() && parts > 0 {
		r.Table().Transition(0, parts-1, pending, table.Waiting, false)
	}
	s.unsettle(r, allRows)
	s.unsettleBelow(r, allRows)
	s.advance(r)
	return nil
}

// sealDraft checks the draft of a split attempt against its seal, and makes it a part of the manifest.
func (s *step) sealDraft(r *state.RunTxn, k *wire.ManifestSeal) error {
	d, m := currentDraft(r.Run), r.Manifest
	if d.writer != k.SplitAttempt { // an empty draft has no chunk that would have started it
		m.Chunks = slices.Clip(m.Chunks[:d.priorChunks])
		if d.priorChunks == 0 {
			m.Attempt = k.SplitAttempt
		}
	}
	root, parts := manifestRoot(m.Chunks[d.priorChunks:])
	if int(k.Chunks) != len(m.Chunks)-d.priorChunks || k.Partitions != parts || string(k.Root) != string(root[:]) {
		return sheaf.Invalid.Errorf(
			"the seal of run %s, split attempt %d, is for %d chunks and %d partitions with root %x; stored are %d and %d with %s",
			k.Run, k.SplitAttempt, k.Chunks, k.Partitions, k.Root, len(m.Chunks)-d.priorChunks, parts, root)
	}
	if r.Job.Split == nil && int(parts) != r.Job.Count {
		return sheaf.Invalid.Errorf("the manifest of run %s has %d partitions, and its count is %d", k.Run, parts, r.Job.Count)
	}
	if s := r.Job.Split; s != nil && s.Rows != nil && r.Share == nil && !s.Batched() && s.Ties == nil &&
		int(parts) != s.Limited(s.Rows.Count) {
		return sheaf.Invalid.Errorf("the manifest of run %s has %d partitions, and its table has %d rows", k.Run, parts, s.Rows.Count)
	}
	for _, id := range r.Stage.Upstream {
		if up := s.Peek(id).Partitions; up == nil || up.Len() != int(parts) && !r.Job.IsLinked() {
			return sheaf.Invalid.Errorf("the manifest of run %s has %d partitions, unlike run %s", k.Run, parts, id)
		}
	}
	if err := checkLargest(k, d.first); err != nil {
		return err
	}
	m.Root, m.Partitions = manifestRoot(m.Chunks)
	m.Bytes += k.Bytes
	m.Largest = append(slices.Clip(m.Largest), k.Largest[:min(len(k.Largest), sheaf.MaxLargest-len(m.Largest))]...)
	m.Warnings = slices.Clip(m.Warnings)
	for _, w := range k.Warnings[:min(len(k.Warnings), maxWarnings-len(m.Warnings))] {
		m.Warnings = append(m.Warnings, truncate(w, maxMessage))
	}
	r.Change().Manifest = m
	return nil
}

// recordVersions stores the versions of inputs that a split has found, unless an earlier listing has. It returns a broadcast input whose
// version differs from the earlier one, or "".
func recordVersions(r *state.RunTxn, k *wire.ManifestSeal) (differs string) {
	m := &r.Change().Manifest
	for _, in := range r.Job.Inputs {
		if result := k.Results[in.Name]; in.Latest && result != "" && m.Results[in.Name] == "" {
			m.Results = withEntry(m.Results, in.Name, result)
		}
		switch identity, earlier := k.Broadcasts[in.Name], m.Broadcasts[in.Name]; {
		case identity == "" || r.Spread == nil && r.Share == nil:
		case earlier == "":
			m.Broadcasts = withEntry(m.Broadcasts, in.Name, identity)
		case earlier != identity:
			differs = in.Name
		}
	}
	return differs
}

// withEntry returns a copy of a map with another entry.
func withEntry(m map[string]string, key, value string) map[string]string {
	all := map[string]string{key: value}
	maps.Copy(all, m)
	return all
}

// finishListing records that a group of inputs is listed, and reports whether it was the last one.
func (s *step) finishListing(r *state.RunTxn, k *wire.ManifestSeal) bool {
	region, last := r.Listing()
	x := s.writableSpread(r)
	if r.Job.Split == nil {
		x.Parts = countedParts(r.Job)
	} else if k.Partitions > 0 {
		x.Parts = append(slices.Clip(x.Parts),
			state.Part{First: r.Manifest.Partitions - k.Partitions, Count: k.Partitions, Region: region, Bound: region != ""})
	}
	x.Listed, x.Chunks, x.Writer = x.Listed+1, uint32(len(r.Manifest.Chunks)), k.SplitAttempt
	n := s.Node(sheaf.NodeID(k.Node))
	if n.Remote == "" && (x.Lister == 0 || region != "") {
		x.Lister = n.Number
	}
	if n.Remote == "" && r.Job.Reuse && r.Image == "" { // the shares of other regions have their own
		r.Change().Image = k.ImageDigest
	}
	if !last {
		row := r.Change()
		row.Split = state.Exec{Fence: row.Split.Fence}
	}
	return last
}

// hasListed reports whether a split attempt has listed a group of inputs.
func hasListed(r *state.Run, attempt uint32) bool {
	x := r.Spread
	return x != nil && x.Listed > 0 && x.Writer == attempt && int(x.Chunks) == len(r.Manifest.Chunks)
}

// manifestRoot returns the root of chunks, and the number of partitions that begin in them.
func manifestRoot(chunks []state.Chunk) (root table.Digest, parts uint32) {
	h := sha256.New()
	for _, x := range chunks {
		_, _ = h.Write(x.Digest[:])
		parts += x.Count
	}
	return table.Digest(h.Sum(nil)), parts
}

// checkLargest rejects a seal whose largest partitions do not exist or are listed twice.
func checkLargest(k *wire.ManifestSeal, first uint32) error {
	if len(k.Largest) > sheaf.MaxLargest {
		return sheaf.Invalid.Errorf("the seal of run %s names %d large partitions; at most %d may be",
			k.Run, len(k.Largest), sheaf.MaxLargest)
	}
	for i, p := range k.Largest {
		if p < first || p-first >= k.Partitions || i > 0 && p <= k.Largest[i-1] {
			return sheaf.Invalid.Errorf("the seal of run %s names large partitions that are not ascending below %d",
				k.Run, first+k.Partitions)
		}
	}
	return nil
}

// Limits of a client's report about a failure, in bytes.
const (
	maxMessage = 1 << 10
	maxStderr  = 2 << 10
)

// truncate limits s to n bytes, at a rune boundary.
func truncate(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "")
}

// tail returns at most the last n bytes of s, at a rune boundary.
func tail(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[len(s)-n:], "")
}
