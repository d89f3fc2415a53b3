package state

import (
	"encoding/json"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// JobJSONAt returns an encoded job as a log of some level can store it. Below [level.Measured], all its resources are stated.
func JobJSONAt(logLevel uint32, jobJSON []byte) []byte {
	var job sheaf.Job
	if logLevel >= level.Measured || json.Unmarshal(jobJSON, &job) != nil || !job.HasUnstated() {
		return jobJSON
	}
	stated, err := json.Marshal(job.Stated())
	must(err) // the job was decoded from JSON
	return stated
}
