package command

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) policyApply() *cobra.Command {
	var description string
	c := &cobra.Command{
		Use: "apply NAME FILE", Short: "Create or replace a policy", Args: args(2, "a name and a file"),
		Long: "Creates or replaces a policy with the rules in a file; - is stdin. The policy named anonymous applies to requests without a token.\n\n" +
			"  namespace \"team-*\" { policy = \"write\" }\n  namespace \"team-x\" { capabilities = [\"read-jobs\"] }\n  node { policy = \"read\" }\n\n" +
			"Blocks: namespace, node, agent, operator; policies: read, write, deny.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, given []string) error {
			rules, err := e.readSmall(given[1], acl.MaxRules)
			if err != nil {
				return err
			}
			if _, err := acl.Parse(given[1], rules); err != nil {
				return err
			}
			client, err := e.client()
			if err != nil {
				return err
			}
			if err := client.PutPolicy(c.Context(), given[0],
				api.PolicyRequest{Description: description, Rules: string(rules)}); err != nil {
				return err
			}
			e.hint("policy %s is in effect", given[0])
			return nil
		},
	}
	c.Flags().StringVar(&description, "description", "", "a `TEXT` that describes the policy")
	return c
}

func (e *env) policyList() *cobra.Command {
	var p pageFlags
	c := &cobra.Command{
		Use: "list", Short: "List policies", Long: "Lists the policies.\n\n" + exitHelp, Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			return list[sheaf.Policy]{
				page: &p, heading: []string{"NAME", "DESCRIPTION"},
				read: func(ctx context.Context, client *api.Client) ([]sheaf.Policy, error) {
					return pages(e, p, nil, func(r api.Read) ([]sheaf.Policy, api.Meta, error) { return client.Policies(ctx, r) })
				},
				id:  func(x sheaf.Policy) string { return x.Name },
				row: func(x sheaf.Policy) []string { return []string{x.Name, x.Description} },
			}.run(c.Context(), e)
		},
	}
	p.bind(c)
	return c
}

func (e *env) policyShow() *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a policy with its rules", Long: "Prints a policy's rules.\n\n" + exitHelp,
		Args: args(1, "one policy"),
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			p, err := client.Policy(c.Context(), given[0])
			if err != nil {
				return err
			}
			if ok, err := e.shaped(p, p.Name); ok {
				return err
			}
			_, err = fmt.Fprintln(e.out, block(p.Rules, ""))
			return err
		},
	}
}

func (e *env) policyDelete() *cobra.Command {
	return e.deletes("delete NAME", "Delete a policy", "Deletes a policy. Tokens with this policy lose the rights that it granted.",
		"one policy",
		func(c *cobra.Command, client *api.Client, name string) error {
			return client.DeletePolicy(c.Context(), name)
		})
}
