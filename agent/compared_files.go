//go:build linux

package agent

import (
	"context"

	"github.com/sheaf-run/agent/client/split"
	"github.com/sheaf-run/agent/sheaf"
)

// ComparedFiles returns the programs and files of this machine that reuse compares for a job whose tasks inherit env.
func ComparedFiles(ctx context.Context, job *sheaf.Job, env []string) ([]string, error) {
	return split.ComparedFiles(ctx, job, env)
}
