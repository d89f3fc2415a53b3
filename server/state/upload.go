package state

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"iter"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Upload is a tree of files that a user sent: a list of packs. Each pack is the output of a hidden, finished run, so that nodes
// serve, move and delete it like any output. Uploads of a namespace share their packs.
type Upload struct {
	URL     string `json:"url"`
	Packs   []byte `json:"packs"`   // their sha256, 32 bytes each
	Indexes uint32 `json:"indexes"` // how many of the first packs are indexes
	UsedMs  int64  `json:"used"`    // cluster time when it was last sent or referred to
}

// NewUpload returns the upload with these packs. Its URL depends on nothing else.
func NewUpload(namespace string, packs []byte, indexes uint32) *Upload {
	sum := sha256.Sum256(append(binary.BigEndian.AppendUint32(nil, indexes), packs...))
	return &Upload{URL: sheaf.UploadURL(namespace, hex.EncodeToString(sum[:])), Packs: packs, Indexes: indexes}
}

// Namespace returns the namespace of the upload.
func (u *Upload) Namespace() string {
	namespace, _, _ := sheaf.CutUpload(u.URL)
	return namespace
}

// Len returns the number of packs.
func (u *Upload) Len() int { return len(u.Packs) / sha256.Size }

// Pack returns the digest of pack i.
func (u *Upload) Pack(i int) []byte { return u.Packs[i*sha256.Size:][:sha256.Size] }

// packPrefix begins the job name of a pack's run. No job of a user can have such a name.
const packPrefix = "pack:"

// PackName returns the job name of the runs that store the pack with a digest.
func PackName(digest []byte) string { return packPrefix + hex.EncodeToString(digest) }

// IsPack reports whether the run only stores a pack of uploads. Users never see such runs.
func (r *Run) IsPack() bool { return strings.HasPrefix(r.Job.Name, packPrefix) }

// Upload returns the upload with a URL, or nil.
func (s *Snapshot) Upload(url string) *Upload {
	return first[*Upload](s, tableUploads, byID, nameKey(url))
}

// Uploads returns all uploads, by URL.
func (s *Snapshot) Uploads() iter.Seq[*Upload] { return scan[*Upload](s, tableUploads, byID, nil) }

// Uploads returns all uploads by URL, for reading.
func (t *Txn) Uploads() []*Upload { return list[*Upload](t, tableUploads, byID, nil) }

// AllStanding returns all standing jobs, for reading.
func (t *Txn) AllStanding() []*Standing { return list[*Standing](t, tableStanding, byID, nil) }

// UseUpload stores the upload as used now.
func (t *Txn) UseUpload(u Upload) {
	u.UsedMs = t.TimeMs()
	must(t.mem.Insert(tableUploads, &u))
}

// DeleteUpload removes an upload. Its packs stay.
func (t *Txn) DeleteUpload(u *Upload) { must(t.mem.Delete(tableUploads, u)) }

// Pack returns the run that stores a pack and its node, or nil if the pack is lost. It prefers a node that is up.
func (v *view) Pack(namespace string, digest []byte) (run *Run, node *Node) {
	for r := range v.RunsOfJob(namespace, PackName(digest)) {
		if r.Partitions == nil || len(r.Lost) > 0 {
			continue
		}
		if n := v.NodeByNumber(r.Partitions.Row(0).Node); n != nil && (node == nil || n.Status == sheaf.NodeReady) {
			run, node = r, n
		}
	}
	return run, node
}

// HasPack reports whether the pack is stored and not known to be lost.
func (v *view) HasPack(namespace string, digest []byte) bool {
	r, _ := v.Pack(namespace, digest)
	return r != nil
}

// UseUploads records that a job refers to its uploads. The error names one that it cannot read.
func (t *Txn) UseUploads(job *sheaf.Job) error {
	uploads, err := t.resolveUploads(job)
	for _, u := range uploads {
		t.UseUpload(*u)
	}
	return err
}

// CheckUploads returns the error with which a run of a job would be rejected because of its uploads.
func (s *Snapshot) CheckUploads(job *sheaf.Job) error {
	_, err := s.resolveUploads(job)
	return err
}

// resolveUploads returns the uploads of a job. Its error is the same whether or not another namespace has an upload.
func (v *view) resolveUploads(job *sheaf.Job) ([]*Upload, error) {
	var uploads []*Upload
	for _, url := range job.Uploads() {
		if namespace, _, _ := sheaf.CutUpload(url); namespace != job.Namespace {
			return nil, sheaf.Invalid.Errorf("a job of namespace %q cannot read an upload of namespace %q", job.Namespace, namespace).
				WithField("source").WithHintf("upload the files with -namespace %s", job.Namespace)
		}
		u := first[*Upload](v, tableUploads, byID, nameKey(url))
		if u == nil {
			return nil, sheaf.Invalid.Errorf("this region has no %s: it has expired, or belongs to another region", url).
				WithField("source").WithHint("upload the files again, to the region that runs the job")
		}
		for i := range u.Len() {
			if !v.HasPack(job.Namespace, u.Pack(i)) {
				return nil, sheaf.Invalid.Errorf("%s is lost", url).WithField("source").WithHint(sheaf.HintUploadAgain)
			}
		}
		uploads = append(uploads, u)
	}
	return uploads, nil
}

// MayReadUpload reports whether a node has an execution of a run that refers to an upload of this region.
func (s *Snapshot) MayReadUpload(node uint32, url string) bool {
	for r := range s.LiveRuns() {
		if r.Share == nil && s.AssignedOn(r, node) > 0 && slices.Contains(r.Job.Uploads(), url) {
			return true
		}
	}
	return false
}

// Granted returns what a node needs tokens for to read a job's inputs outside of a run: the runs in reads, and the job's uploads.
func Granted(job *sheaf.Job, reads []sheaf.RunID) []sheaf.RunID {
	names := slices.Clone(reads)
	for _, url := range job.Uploads() {
		if namespace, _, _ := sheaf.CutUpload(url); namespace == job.Namespace {
			names = append(names, sheaf.RunID(url))
		}
	}
	return names
}
