package state

import (
	"bytes"

	"github.com/hashicorp/go-memdb"
)

// internJob makes r share identical parts of its job with the job's latest run, to save memory. A job may carry 512 KiB of files, and may
// run many times.
func (r *Run) internJob(mem *memdb.Txn) {
	row, err := mem.Last(tableRuns, byJob+"_prefix", jobKey(r.Job.Namespace, r.Job.Name))
	must(err)
	earlier, _ := row.(*Run)
	if earlier == nil || earlier.ID == r.ID {
		return
	}
	if bytes.Equal(r.JobJSON, earlier.JobJSON) {
		r.JobJSON = earlier.JobJSON
	}
	old := earlier.Job.Task.Files
	for i := range r.Job.Task.Files {
		if f := &r.Job.Task.Files[i]; i < len(old) && bytes.Equal(f.Data, old[i].Data) {
			f.Data = old[i].Data
		}
	}
}
