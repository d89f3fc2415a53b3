package state

import (
	"encoding/json"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// JobJSONAt returns an encoded job as a log of some level can store it. Lower levels do not record which settings are only defaults.
func JobJSONAt(logLevel uint32, jobJSON []byte) []byte {
	job := new(sheaf.Job)
	switch {
	case logLevel >= level.Pods || json.Unmarshal(jobJSON, job) != nil:
		return jobJSON
	case logLevel < level.Measured && job.HasUnstated():
		job = job.Stated()
	case job.StatesNetwork():
		for _, t := range job.Tasks() {
			t.NetworkStated = false
		}
	default:
		return jobJSON
	}
	return EncodeJob(job)
}
