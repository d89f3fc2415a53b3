package client

import (
	"context"
	"log/slog"
	"time"

	"github.com/sheaf-run/agent/data/output/store"
)

const (
	// failedOutputTTL is how long a node keeps outputs of failed attempts: long enough for somebody to investigate.
	failedOutputTTL = 24 * time.Hour
	// failedOutputGCInterval is the interval between checks of their age.
	failedOutputGCInterval = 10 * time.Minute
)

// runFailedOutputGC deletes expired outputs of failed attempts until ctx is done.
func runFailedOutputGC(ctx context.Context, st *store.Store, log *slog.Logger) {
	tick := time.NewTicker(failedOutputGCInterval)
	defer tick.Stop()
	for {
		_, err := st.DropFailed(ctx, time.Now().Add(-failedOutputTTL), 0)
		if err != nil && ctx.Err() == nil {
			log.Warn("cannot delete expired outputs of failed attempts", "error", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
