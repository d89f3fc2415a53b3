package state

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// UploadInterval is the time between two passes over the uploads, and so the precision of their last use.
	UploadInterval = time.Hour
	// UploadTTL keeps an upload for at least a day after the last reference to it has gone.
	UploadTTL = 24*time.Hour + UploadInterval
)

// storedUse is what a namespace stores.
type storedUse struct {
	total, results int64
	packs          map[string]*Run // by name: one that was stored twice counts once
}

// StoredBytes returns the size of the sealed results and the uploads of a namespace.
func (s *Snapshot) StoredBytes(namespace string) int64 {
	return s.measureStored(namespace).total
}

func (v *view) measureStored(namespace string) storedUse {
	use := storedUse{packs: map[string]*Run{}}
	for r := range scan[*Run](v, tableRuns, byJob, nameKey(namespace)) {
		if r.Result.Sealed {
			use.results += int64(r.Result.Bytes)
		} else if r.IsPack() && r.Partitions != nil && len(r.Lost) == 0 {
			use.packs[r.Job.Name] = r
		}
	}
	use.total = use.results
	for _, r := range use.packs {
		use.total += int64(r.Manifest.Bytes)
	}
	return use
}

// unusedUploads returns the size of the packs that no run or standing job refers to, and the time by which all of them expire.
func (use storedUse) unusedUploads(v *view, namespace string) (size int64, expiry time.Time) {
	if len(use.packs) == 0 {
		return 0, expiry
	}
	referenced, needed, usedMs := map[string]bool{}, map[string]bool{}, map[string]int64{}
	for r := range scan[*Run](v, tableRuns, byJob, nameKey(namespace)) {
		for _, url := range r.Job.Uploads() {
			referenced[url] = true
		}
	}
	for u := range scan[*Upload](v, tableUploads, byID, nil) {
		if u.Namespace() != namespace {
			continue
		}
		inUse := referenced[u.URL]
		for x := range scan[*Standing](v, tableStanding, byID, nameKey(namespace)) {
			inUse = inUse || bytes.Contains(x.JobJSON, []byte(u.URL))
		}
		for i := range u.Len() {
			name := PackName(u.Pack(i))
			needed[name], usedMs[name] = needed[name] || inUse, max(usedMs[name], u.UsedMs)
		}
	}
	var lastMs int64
	for name, r := range use.packs {
		if !needed[name] {
			size, lastMs = size+int64(r.Manifest.Bytes), max(lastMs, r.EndedMs, usedMs[name])
		}
	}
	return size, time.UnixMilli(lastMs).Add(UploadTTL + UploadInterval).UTC()
}

// CheckStored returns an error if the limit of a namespace has no space for so many more bytes.
func (v *view) CheckStored(namespace string, size int64) error {
	q := v.Quota(namespace)
	limit, ok := q.Limit[Stored]
	if !ok {
		return nil
	}
	use := v.measureStored(namespace)
	if use.total < limit && size <= limit-use.total {
		return nil
	}
	message := fmt.Sprintf("namespace %q stores %s, and its quota allows %s", namespace, sheaf.Size(use.total).Rounded(),
		q.Limit.Describe(Stored))
	if size > 0 {
		message = fmt.Sprintf("cannot upload %s: %s", sheaf.Size(size).Rounded(), message)
	}
	var parts, remedies []string
	if use.results > 0 {
		parts = append(parts, sheaf.Size(use.results).Rounded()+" in results")
		remedies = append(remedies, "delete finished runs with `agent job delete`")
	}
	unused, expiry := use.unusedUploads(v, namespace)
	if used := use.total - use.results - unused; used > 0 {
		parts = append(parts, sheaf.Size(used).Rounded()+" in uploads that runs or standing jobs refer to")
		remedies = append(remedies, "delete what refers to the uploads and wait a day")
	}
	if unused > 0 {
		parts = append(parts, sheaf.Size(unused).Rounded()+" in unused uploads, which expire by "+expiry.Format("2006-01-02 15:04 MST"))
		remedies = append(remedies, "wait until the unused uploads expire")
	}
	if use.total > use.results {
		message += ": " + strings.Join(parts, "; ")
	}
	return sheaf.TooLarge.New(message).WithField("namespace").
		WithHint(strings.Join(append(remedies, "ask an administrator for a higher limit"), ", or "))
}
