package upgrade

import (
	"context"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// createMemberToken creates a token that may use jobs and nothing else.
func (c *cluster) createMemberToken() string {
	c.T.Helper()
	harness.Query(c.Cluster, "write a policy", func(ctx context.Context, a *harness.Agent) (any, error) {
		return nil, a.API.PutPolicy(ctx, "member", api.PolicyRequest{Rules: `namespace "default" { policy = "write" }`})
	})
	return harness.Query(c.Cluster, "create a token", func(ctx context.Context, a *harness.Agent) (api.NewToken, error) {
		return a.API.CreateToken(ctx, api.TokenRequest{Name: "member", Type: sheaf.TokenClient, Policies: []string{"member"}})
	}).Secret
}

// checkMemberPermissions checks the permissions of a member's token at each agent.
func (c *cluster) checkMemberPermissions(token string) {
	c.T.Helper()
	for _, a := range c.All() {
		if !a.Running() {
			continue
		}
		client := a.NewClient(api.Config{Token: token})
		if runs, err := harness.Probe(func(ctx context.Context) ([]sheaf.RunStub, error) {
			runs, _, err := client.Runs(ctx, api.Read{})
			return runs, err
		}); err != nil || len(runs) == 0 {
			c.T.Errorf("%s shows a member %d runs: %v", a.Name, len(runs), err)
		}
		if _, err := harness.Probe(func(ctx context.Context) ([]sheaf.Token, error) {
			tokens, _, err := client.Tokens(ctx, api.Read{})
			return tokens, err
		}); sheaf.ClassOf(err) != sheaf.Denied {
			c.T.Errorf("%s shows a member the tokens: %v", a.Name, err)
		}
		client.Close()
	}
}
