package command

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// blockedTimeout is how long a removal waits while no output can move. A client that has just joined needs a moment to connect.
const blockedTimeout = 10 * time.Second

func clusterRemove(e *env) *cobra.Command {
	var force bool
	c := apiCommand(e, "remove NAME", "Remove a machine from the cluster",
		"Frees a machine's name. A client is drained first, so that its outputs move to other clients. If they cannot, it stays. A "+
			"server leaves raft, unless the others would have no quorum.",
		func(ctx context.Context, client *api.Client, name string) error {
			jobs, request := resultsOnNode(ctx, client, name), client.RemoveMember
			if force {
				request = client.ForceRemoveMember
			}
			var removed api.RemovedMember
			remove := func() (err error) {
				removed, err = request(ctx, name)
				return err
			}
			err := duringElection(ctx, remove)
			if isNotEmpty(err) {
				if err = drainForRemoval(ctx, e.ui, client, name, err); err == nil {
					err = duringElection(ctx, remove)
				}
			}
			if err == nil && removed.Role == sheaf.MemberServer {
				e.ui.Warnf("%s still knows the CA's key and the key of the secrets\nstop its agent, and delete its data directory", name)
			}
			switch {
			case jobs == "":
			case err == nil && force:
				e.ui.Warnf("these jobs have results only on %s: %s\n"+
					"`agent cluster join -again` there brings them back, and `agent job retry -lost RUN` recomputes them", name, jobs)
			case isNotEmpty(err):
				e.ui.Hintf("these jobs have results only on %s: %s", name, jobs)
			}
			return err
		})
	c.Flags().BoolVar(&force, "force", false, "remove it at once, even if it has work or the only copies of outputs")
	return c
}

func isNotEmpty(err error) bool {
	e, ok := errors.AsType[*sheaf.Error](err)
	return ok && e.Field == "force"
}

// drainForRemoval empties a client whose removal was rejected. If that proves impossible, the client gets work again.
func drainForRemoval(ctx context.Context, ui *output.UI, client *api.Client, name string, rejection error) error {
	p, _, err := client.DrainProgress(ctx, name, api.Read{})
	if err != nil || p.Node.Status != sheaf.NodeReady {
		return cmp.Or(err, rejection)
	}
	before := p.Node
	if before.Drain == nil || before.Drain.Done != nil {
		if p, err = client.DrainNode(ctx, name, api.DrainRequest{Deadline: defaultDrainDeadline.String()}); err != nil {
			return err
		}
	}
	left, movedAt := p.Outputs, time.Now()
	_, err = watchDrain(ctx, ui, client, p, func(p sheaf.DrainProgress) error {
		if !p.Blocked || p.Outputs < left {
			movedAt = time.Now()
		}
		if left = p.Outputs; time.Since(movedAt) < blockedTimeout {
			return nil
		}
		return sheaf.Conflict.Errorf("cannot remove %s: %s", name, strings.Join(p.Waiting, "; ")).WithField("force").
			WithHint("add a client that has room for them; to remove it at once, and lose them, add -force")
	})
	if isNotEmpty(err) && before.Drain == nil {
		_, undoErr := client.DrainNode(ctx, name, api.DrainRequest{Cancel: true})
		if undoErr == nil && !before.Eligible {
			_, undoErr = client.SetEligibility(ctx, name, false)
		}
		return cmp.Or(undoErr, err)
	}
	return err
}
