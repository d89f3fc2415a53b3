package httpapi

import (
	"context"

	"github.com/sheaf-run/agent/server"
)

// protectHold makes the hold of a run that a management token has just submitted as held one that only such a token releases.
func (a *API) protectHold(ctx context.Context, got server.RunResult) error {
	if !a.ACL || !aclFrom(ctx).IsManagement() || !got.Created || !got.Run.Held || got.Run.Status.Terminal() {
		return nil
	}
	_, err := a.Server.Change(ctx, got.Run.ID, server.RunChange{Paused: &got.Run.Held, Management: true})
	return err
}
