package command

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) namespaceList() *cobra.Command {
	var p pageFlags
	c := &cobra.Command{
		Use: "list", Short: "List namespaces", Long: "Lists the namespaces that your token can see.\n\n" + exitHelp,
		Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			return list[sheaf.Namespace]{
				page: &p, heading: []string{"NAME", "DESCRIPTION"},
				read: func(ctx context.Context, client *api.Client) ([]sheaf.Namespace, error) {
					return pages(e, p, nil, func(r api.Read) ([]sheaf.Namespace, api.Meta, error) { return client.Namespaces(ctx, r) })
				},
				id:  func(n sheaf.Namespace) string { return n.Name },
				row: describeNamespace,
			}.run(c.Context(), e)
		},
	}
	p.bind(c)
	return c
}

func describeNamespace(n sheaf.Namespace) []string {
	if n.Closed {
		n.Description = strings.TrimSpace(n.Description + " (closed: deleted in the authoritative region)")
	}
	return []string{n.Name, n.Description}
}

func (e *env) namespaceApply() *cobra.Command {
	var description string
	c := &cobra.Command{
		Use: "apply NAME", Short: "Create or change a namespace", Long: "Creates a namespace, or changes its description.\n\n" + exitHelp,
		Args: args(1, "one name"),
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			return client.PutNamespace(c.Context(), given[0], api.NamespaceRequest{Description: description})
		},
	}
	c.Flags().StringVar(&description, "description", "", "a `TEXT` that describes the namespace")
	return c
}

func (e *env) namespaceDelete() *cobra.Command {
	const long = "Deletes a namespace with its standing jobs, secrets and finished runs. It fails if the namespace has unfinished runs."
	return e.deletes("delete NAME", "Delete a namespace", long, "one namespace",
		func(c *cobra.Command, client *api.Client, name string) error {
			jobs, listErr := pages(e, pageFlags{}, nil, func(r api.Read) ([]sheaf.Standing, api.Meta, error) {
				return client.AllStanding(c.Context(), name, r)
			})
			if err := client.DeleteNamespace(c.Context(), name); err != nil {
				return err
			}
			var names []string
			for _, x := range jobs {
				names = append(names, x.Name)
			}
			switch {
			case listErr != nil && sheaf.ClassOf(listErr) != sheaf.NotFound: // the first release has no standing jobs
				e.warn("any standing jobs of the namespace were deleted too; they could not be listed: " + listErr.Error())
			case len(names) > 0:
				e.warn(fmt.Sprintf("deleted %s with the namespace: %s", counted(len(names), "standing job"), strings.Join(names, ", ")))
			}
			return nil
		})
}
