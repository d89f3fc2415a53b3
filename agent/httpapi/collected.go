package httpapi

import (
	"encoding/json"

	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf"
)

// checkCollected rejects a retry whose result would be discarded. `agent run` collects each partition once, and nothing moves an {out}
// into place after that command has ended.
func checkCollected(job *sheaf.Job, status sheaf.RunStatus) error {
	var command struct {
		Out      string
		Detached bool
	}
	isOfCommand := json.Unmarshal([]byte(job.Meta[localexec.CommandMeta]), &command) == nil
	if !isOfCommand || command.Detached || status.Terminal() && command.Out == "" {
		return nil
	}
	return sheaf.Conflict.New("cannot retry partitions of `agent run`: it would not collect their results").
		WithHint("when the command has ended, run it again with -only-failed")
}
