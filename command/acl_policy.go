package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/sheaf"
)

func policyApply(e *env) *cobra.Command {
	var description string
	c := newCommand("apply NAME FILE", "Create or replace a policy",
		"Creates or replaces a policy with the rules in a file; - is stdin. The policy named anonymous applies to requests without "+
			"a token.\n\n"+
			"  namespace \"team-*\" { policy = \"write\" }\n"+
			"  namespace \"team-x\" { capabilities = [\"read-jobs\"] }\n"+
			"  node { policy = \"read\" }\n\n"+
			"Blocks: namespace, node, agent, operator; policies: read, write, deny.",
		func(c *cobra.Command, args []string) error {
			name, file := args[0], args[1]
			rules, err := readText(file, e.ui.Stdin, acl.MaxRules)
			if err != nil {
				return err
			}
			if _, err := acl.Parse(file, []byte(rules)); err != nil {
				return err
			}
			client, err := e.conn.Client()
			if err != nil {
				return err
			}
			if err := client.PutPolicy(c.Context(), name, api.PolicyRequest{Description: description, Rules: rules}); err != nil {
				return err
			}
			e.ui.Hintf("policy %s is in effect", name)
			return nil
		})
	c.Flags().StringVar(&description, "description", "", "a `TEXT` that describes the policy")
	return c
}

func policyList(e *env) *cobra.Command {
	return list[sheaf.Policy]{
		fetch:  (*api.Client).Policies,
		header: []string{"NAME", "DESCRIPTION"},
		row:    func(p sheaf.Policy) []string { return []string{p.Name, p.Description} },
		id:     func(p sheaf.Policy) string { return p.Name },
	}.command(e, "list", "List policies", "Lists the policies.")
}

func policyShow(e *env) *cobra.Command {
	return apiCommand(e, "show NAME", "Show a policy with its rules", "Prints a policy's rules.",
		func(ctx context.Context, client *api.Client, name string) error {
			p, err := client.Policy(ctx, name)
			if err != nil {
				return err
			}
			return e.ui.Resultf(p, p.Name, "%s", output.Indent(p.Rules, ""))
		})
}

func policyDelete(e *env) *cobra.Command {
	return apiCommand(e, "delete NAME", "Delete a policy",
		"Deletes a policy. Tokens with this policy lose the permissions that it granted.",
		func(ctx context.Context, client *api.Client, name string) error {
			return client.DeletePolicy(ctx, name)
		})
}
