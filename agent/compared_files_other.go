//go:build !linux

package agent

import (
	"context"

	"github.com/sheaf-run/agent/sheaf"
)

// ComparedFiles returns nothing: this system runs no tasks.
func ComparedFiles(context.Context, *sheaf.Job, []string) ([]string, error) { return nil, nil }
