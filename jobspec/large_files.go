package jobspec

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// LargeFiles returns the files of a job's tasks that must be uploaded: the largest, until the others have at most [MaxFileBytes].
// Templates are always embedded.
func LargeFiles(job *sheaf.Job) (large []*sheaf.JobFile) {
	excess := -MaxFileBytes
	for _, t := range job.Tasks() {
		for i, f := range t.Files {
			excess += len(f.Data)
			if !f.Template && len(f.Data) > 0 {
				large = append(large, &t.Files[i])
			}
		}
	}
	slices.SortStableFunc(large, func(a, b *sheaf.JobFile) int { return cmp.Compare(len(b.Data), len(a.Data)) })
	n := 0
	for ; excess > 0 && n < len(large); n++ {
		excess -= len(large[n].Data)
	}
	return large[:n]
}

// CheckLocal is [Check] for a job whose large files have yet to be uploaded.
func CheckLocal(job *sheaf.Job, drivers map[string]sheaf.ConfigSchema) error {
	if len(LargeFiles(job)) == 0 {
		return Check(job, drivers)
	}
	sent := *job
	if job.Reduce != nil {
		sent.Reduce = new(*job.Reduce)
	}
	var sizes []FileSize
	for _, t := range sent.Tasks() {
		t.Files = slices.Clone(t.Files)
		for _, f := range t.Files {
			sizes = append(sizes, FileSize{f.Path, int64(len(f.Data))})
		}
	}
	if err := CheckUploadedSizes(sizes); err != nil {
		return Diagnostics{{Problem: withField("task.files", err)}}
	}
	digest := strings.Repeat("0", 64)
	for _, f := range LargeFiles(&sent) {
		f.Data, f.Source, f.SHA256 = nil, sheaf.UploadURL(sheaf.DefaultNamespace, digest), digest
	}
	return Check(&sent, drivers)
}

// CheckUploadedSizes is [CheckFileSizes] for files that may be uploaded.
func CheckUploadedSizes(files []FileSize) error { return checkFileSizes(files, sheaf.MaxTaskFileBytes) }
