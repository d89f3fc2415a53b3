package command

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
)

// operatorKeyring groups the steps of a key rotation: install a new key everywhere, use it, and remove the old one.
func operatorKeyring(e *env) *cobra.Command {
	return newGroup("keyring", "Manage the gossip encryption keys",
		keyringList(e),
		keyringChange(e, api.KeyInstall, "KEY", "Install a key on all agents",
			"Installs a key on all agents, as the first step of a rotation: they can decrypt with it, but keep encrypting with the "+
				"current key.\n"+
				"`agent gossip keygen` creates keys."),
		keyringChange(e, api.KeyUse, "KEY|ID", "Switch all agents to an installed key",
			"Makes all agents encrypt with a key that is installed on all of them. Afterwards, add the key to their configurations, "+
				"so that new agents can join."),
		keyringChange(e, api.KeyRemove, "KEY|ID", "Remove a key from all agents",
			"Removes a key that no agent encrypts with any more. Agents that missed the rotation can then no longer join."),
	)
}

func keyringList(e *env) *cobra.Command {
	return apiCommand(e, "list", "List the keys that the agents have",
		"Lists the IDs of the gossip encryption keys, how many agents have each, and how many encrypt with it.",
		func(ctx context.Context, client *api.Client, _ string) error {
			report, err := client.Keyring(ctx)
			if err != nil {
				return err
			}
			return printKeyring(e.ui, report)
		})
}

func keyringChange(e *env, operation, placeholder, short, long string) *cobra.Command {
	return apiCommand(e, operation+" "+placeholder, short, long,
		func(ctx context.Context, client *api.Client, key string) error {
			report, err := client.ChangeKeyring(ctx, api.KeyringChange{Operation: operation, Key: key})
			if err != nil {
				return err
			}
			return printKeyring(e.ui, report)
		})
}

// printKeyring prints a report. It returns an error if agents failed.
func printKeyring(ui *output.UI, r api.Keyring) error {
	var ids []string
	rows := [][]string{{"KEY", "INSTALLED", "IN USE"}}
	for _, k := range r.Keys {
		ids = append(ids, k.ID)
		rows = append(rows, []string{k.ID, fmt.Sprintf("%d of %d", k.Installed, r.Members), fmt.Sprintf("%d of %d", k.Primary, r.Members)})
	}
	err := ui.ResultTable(r, rows, ids...)
	if err != nil || len(r.Failed) == 0 {
		return err
	}
	message := fmt.Sprintf("%d of %d agents failed:", len(r.Failed), r.Members)
	for _, f := range r.Failed {
		message += fmt.Sprintf("\n  %s: %s", f.Member, f.Error)
	}
	return &exit.Error{Code: exit.Failure, Msg: message + "\nrun the same command again to retry"}
}
