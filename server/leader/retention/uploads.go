package retention

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

// expireUploads has the log delete unused uploads if a pass is due, and returns the time until the next.
func (r *Reaper) expireUploads(ctx context.Context) (time.Duration, error) {
	if !r.anyPacks.Load() {
		return 0, nil
	}
	if left := state.UploadInterval - time.Since(r.uploadsExpired); left > 0 {
		return left, nil
	}
	now := r.Clock.NowMs()
	before := now - state.UploadTTL.Milliseconds()
	before -= (state.UploadTTL - r.history.gap.Age(now, before)).Milliseconds() // time that does not count
	if _, err := r.Propose(ctx,
		&fsm.WriteUpload{Step: &fsm.WriteUpload_Expire_{Expire: &fsm.WriteUpload_Expire{BeforeMs: before}}}); err != nil {
		return 0, err
	}
	r.uploadsExpired = time.Now()
	return state.UploadInterval, nil
}
