package command

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

func namespaceList(e *env) *cobra.Command {
	return list[sheaf.Namespace]{
		fetch:  (*api.Client).Namespaces,
		header: []string{"NAME", "DESCRIPTION"},
		row: func(n sheaf.Namespace) []string {
			if n.Closed {
				n.Description = strings.TrimSpace(n.Description + " (closed: deleted in the authoritative region)")
			}
			return []string{n.Name, n.Description}
		},
		id: func(n sheaf.Namespace) string { return n.Name },
	}.command(e, "list", "List namespaces", "Lists the namespaces that your token can see.")
}

func namespaceApply(e *env) *cobra.Command {
	var req api.NamespaceRequest
	c := apiCommand(e, "apply NAME", "Create or change a namespace", "Creates a namespace, or changes its description.",
		func(ctx context.Context, client *api.Client, name string) error {
			return client.PutNamespace(ctx, name, req)
		})
	c.Flags().StringVar(&req.Description, "description", "", "a `TEXT` that describes the namespace")
	return c
}

func namespaceDelete(e *env) *cobra.Command {
	return apiCommand(e, "delete NAME", "Delete a namespace",
		"Deletes a namespace with its standing jobs, secrets, join tokens and finished runs. "+
			"It fails if the namespace has unfinished runs.",
		func(ctx context.Context, client *api.Client, name string) error {
			jobs, listErr := standingPager(ctx, client, name).all(e.ui)
			if err := client.DeleteNamespace(ctx, name); err != nil {
				return err
			}
			var names []string
			for _, job := range jobs {
				names = append(names, job.Name)
			}
			switch {
			case listErr != nil:
				e.ui.Warnf("any standing jobs of the namespace were deleted too; they could not be listed: %v", listErr)
			case len(names) > 0:
				e.ui.Warnf("deleted %s with the namespace: %s", phrase.Count(len(names), "standing job"), strings.Join(names, ", "))
			}
			return nil
		})
}
