package command

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// printNewToken prints a new token with its secret, which cannot be shown again.
func printNewToken(ui *output.UI, t api.NewToken) error {
	rows := append(tokenRows(t.Token), []string{"secret", t.Secret})
	err := ui.ResultTable(t, rows, t.Secret)
	if err != nil || ui.Structured() {
		return err
	}
	ui.Hintf("the secret is shown only once: export SHEAF_TOKEN=…, or save it in %s (mode 600)", connection.TokenFile())
	if len(t.Missing) > 0 {
		ui.Hintf("these regions do not have the token yet, and get it once they can be reached: %s", strings.Join(t.Missing, ", "))
	}
	return nil
}

func tokenRows(t sheaf.Token) [][]string {
	return [][]string{
		{"accessor", t.Accessor},
		{"name", t.Name},
		{"type", tokenType(t)},
		{"policies", strings.Join(t.Policies, ", ")},
		{"created", t.Created.Format(time.RFC3339)},
		{"expires", tokenExpiry(t)},
	}
}

func tokenType(t sheaf.Token) string {
	if t.Global {
		return "global " + string(t.Type)
	}
	return string(t.Type)
}

func tokenExpiry(t sheaf.Token) string {
	if t.Expires == nil {
		return "never"
	}
	return t.Expires.Format(time.RFC3339)
}

func tokenCreate(e *env) *cobra.Command {
	req := api.TokenRequest{Type: sheaf.TokenClient}
	var management bool
	c := apiCommand(e, "create", "Create a token",
		"Creates a token and prints its secret, which cannot be shown again.\n\n"+
			"  agent acl token create -name ci -policy team-write -ttl 720h\n\n"+
			"The token works only in this region, unless you set -global. Global tokens are created in the authoritative region of "+
			"the federation, which must be reachable.",
		func(ctx context.Context, client *api.Client, _ string) error {
			if management == (len(req.Policies) > 0) {
				return exit.Usagef("set either -policy, once or more, or -management")
			}
			if management {
				req.Type = sheaf.TokenManagement
			}
			token, err := client.CreateToken(ctx, req)
			if err != nil {
				return err
			}
			return printNewToken(e.ui, token)
		})
	f := c.Flags()
	f.StringVar(&req.Name, "name", "", "a `NAME` that describes the token's purpose")
	f.StringArrayVar(&req.Policies, "policy", nil, "a `POLICY` of the token; may be repeated")
	f.BoolVar(&management, "management", false, "create a token with all permissions")
	f.BoolVar(&req.Global, "global", false, "make the token valid in every region of the federation")
	f.DurationVar((*time.Duration)(&req.TTL), "ttl", 0, "lifetime, for example 720h; by default, the token never expires")
	return c
}

func tokenList(e *env) *cobra.Command {
	return list[sheaf.Token]{
		fetch:  (*api.Client).Tokens,
		header: []string{"ACCESSOR", "NAME", "TYPE", "POLICIES", "EXPIRES"},
		row: func(t sheaf.Token) []string {
			return []string{t.Accessor, t.Name, tokenType(t), strings.Join(t.Policies, ", "), tokenExpiry(t)}
		},
		id: func(t sheaf.Token) string { return t.Accessor },
	}.command(e, "list", "List tokens", "Lists the tokens by accessor, without their secrets.")
}

func tokenShow(e *env) *cobra.Command {
	return apiCommand(e, "show ACCESSOR", "Show a token", "Shows a token without its secret.",
		func(ctx context.Context, client *api.Client, accessor string) error {
			t, err := client.Token(ctx, accessor)
			if err != nil {
				return err
			}
			return e.ui.ResultTable(t, tokenRows(t), t.Accessor)
		})
}

func tokenDelete(e *env) *cobra.Command {
	var local bool
	c := apiCommand(e, "delete ACCESSOR", "Delete a token",
		"Deletes a token. Requests with it are rejected from then on, and its open streams are closed. A global token is deleted in "+
			"all regions; one that cannot be reached honours it until it can. With -local, a region deletes it immediately, and "+
			"only for itself.",
		func(ctx context.Context, client *api.Client, accessor string) error {
			if local {
				return client.RevokeHere(ctx, accessor)
			}
			return client.DeleteToken(ctx, accessor)
		})
	c.Flags().BoolVar(&local, "local", false, "delete a global token only in this region, even if the authoritative region is unreachable")
	return c
}

func tokenSelf(e *env) *cobra.Command {
	return apiCommand(e, "self", "Show the current token and its policies",
		"Shows the token that the agent gets from you, with the rules of its policies.",
		func(ctx context.Context, client *api.Client, _ string) error {
			self, err := client.ACLSelf(ctx)
			if err != nil {
				return err
			}
			id, rows := "anonymous", [][]string{{"accessor", "none: no token was sent"}}
			if self.Token != nil {
				id, rows = self.Token.Accessor, tokenRows(*self.Token)
			}
			err = e.ui.ResultTable(self, rows, id)
			if err != nil || e.ui.Structured() {
				return err
			}
			for _, p := range self.Policies {
				e.ui.Printf("policy %s\n%s\n", p.Name, output.Indent(p.Rules, "  "))
			}
			return nil
		})
}
