package command

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// newToken prints a new token with its secret. The secret cannot be shown again.
func (e *env) newToken(t api.NewToken) error {
	if ok, err := e.shaped(t, t.Secret); ok {
		return err
	}
	if err := e.table(append(tokenRows(t.Token), []string{"secret", t.Secret})); err != nil {
		return err
	}
	e.hint("the secret is shown only once: export SHEAF_TOKEN=…, or save it in %s (mode 600)", tokenFile())
	if len(t.Missing) > 0 {
		e.hint("these regions do not have the token yet, and get it once they can be reached: %s", strings.Join(t.Missing, ", "))
	}
	return nil
}

func tokenRows(t sheaf.Token) [][]string {
	return [][]string{{"accessor", t.Accessor}, {"name", t.Name}, {"type", typeOf(t)}, {"policies", strings.Join(t.Policies, ", ")},
		{"created", t.Created.Format(time.RFC3339)}, {"expires", expiry(t)}}
}

func typeOf(t sheaf.Token) string {
	if t.Global {
		return "global " + string(t.Type)
	}
	return string(t.Type)
}

func expiry(t sheaf.Token) string {
	if t.Expires == nil {
		return "never"
	}
	return t.Expires.Format(time.RFC3339)
}

func (e *env) tokenCreate() *cobra.Command {
	var name string
	var policies []string
	var management, global bool
	var ttl time.Duration
	c := &cobra.Command{
		Use: "create", Short: "Create a token", Args: args(0, "no arguments"),
		Long: "Creates a token and prints its secret, which cannot be shown again.\n\n  agent acl token create -name ci -policy team-write -ttl 720h\n\n" +
			"The token works only in this region, unless you set -global. Global tokens are created in the authoritative region of the federation, which must be reachable.\n\n" +
			exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			if management == (len(policies) > 0) {
				return usage("set either -policy, once or more, or -management")
			}
			kind := sheaf.TokenClient
			if management {
				kind = sheaf.TokenManagement
			}
			client, err := e.client()
			if err != nil {
				return err
			}
			made, err := client.CreateToken(c.Context(),
				api.TokenRequest{Name: name, Type: kind, Policies: policies, TTL: sheaf.Duration(ttl), Global: global})
			if err != nil {
				return err
			}
			return e.newToken(made)
		},
	}
	c.Flags().StringVar(&name, "name", "", "a `NAME` that says what the token is for")
	c.Flags().StringArrayVar(&policies, "policy", nil, "a `POLICY` of the token; may be repeated")
	c.Flags().BoolVar(&management, "management", false, "create a token with all rights")
	c.Flags().BoolVar(&global, "global", false, "make the token valid in every region of the federation")
	c.Flags().DurationVar(&ttl, "ttl", 0, "lifetime, for example 720h; by default, the token never expires")
	return c
}

func (e *env) tokenList() *cobra.Command {
	var p pageFlags
	c := &cobra.Command{
		Use: "list", Short: "List tokens", Long: "Lists the tokens by accessor, without their secrets.\n\n" + exitHelp,
		Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			return list[sheaf.Token]{
				page: &p, heading: []string{"ACCESSOR", "NAME", "TYPE", "POLICIES", "EXPIRES"},
				read: func(ctx context.Context, client *api.Client) ([]sheaf.Token, error) {
					return pages(e, p, nil, func(r api.Read) ([]sheaf.Token, api.Meta, error) { return client.Tokens(ctx, r) })
				},
				id: func(t sheaf.Token) string { return t.Accessor },
				row: func(t sheaf.Token) []string {
					return []string{t.Accessor, t.Name, typeOf(t), strings.Join(t.Policies, ", "), expiry(t)}
				},
			}.run(c.Context(), e)
		},
	}
	p.bind(c)
	return c
}

func (e *env) tokenShow() *cobra.Command {
	return &cobra.Command{
		Use: "show ACCESSOR", Short: "Show a token", Long: "Shows a token without its secret.\n\n" + exitHelp,
		Args: args(1, "one accessor"),
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			t, err := client.Token(c.Context(), given[0])
			if err != nil {
				return err
			}
			if ok, err := e.shaped(t, t.Accessor); ok {
				return err
			}
			return e.table(tokenRows(t))
		},
	}
}

func (e *env) tokenDelete() *cobra.Command {
	var local bool
	c := e.deletes("delete ACCESSOR", "Delete a token",
		"Deletes a token. Requests with it are refused from then on, and its open streams end. A global token is deleted in all regions; "+
			"one that cannot be reached honours it until it can. With -local, a region deletes it at once, and only for itself.",
		"one accessor",
		func(c *cobra.Command, client *api.Client, name string) error {
			if local {
				return client.RevokeHere(c.Context(), name)
			}
			return client.DeleteToken(c.Context(), name)
		})
	c.Flags().BoolVar(&local, "local", false, "delete a global token only in this region, also while the authoritative region is away")
	return c
}

func (e *env) tokenSelf() *cobra.Command {
	return &cobra.Command{
		Use: "self", Short: "Show the current token and its policies",
		Long: "Shows the token that the agent gets from you, with the rules of its policies.\n\n" + exitHelp, Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			self, err := client.ACLSelf(c.Context())
			if err != nil {
				return err
			}
			id := "anonymous"
			if self.Token != nil {
				id = self.Token.Accessor
			}
			if ok, err := e.shaped(self, id); ok {
				return err
			}
			rows := [][]string{{"accessor", "none: no token was sent"}}
			if self.Token != nil {
				rows = tokenRows(*self.Token)
			}
			if err := e.table(rows); err != nil {
				return err
			}
			for _, p := range self.Policies {
				fmt.Fprintf(e.out, "policy %s\n%s\n", p.Name, block(p.Rules, "  "))
			}
			return nil
		},
	}
}
