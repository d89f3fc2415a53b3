package sandbox

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"

	"github.com/sheaf-run/agent/sheaf"
)

// PoolKey returns a value that is equal for the runs that may reuse each other's sandboxes: those with the same namespace, job name
// and task definition. It is "" if each execution needs its own sandbox. Drivers get it as Start.share.
func PoolKey(job *sheaf.Job) string {
	if job.Isolation != sheaf.IsolationRun {
		return ""
	}
	data, err := json.Marshal([]any{job.Namespace, job.Name, job.Task})
	if err != nil {
		panic("encode a task that was decoded from JSON: " + err.Error())
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}
