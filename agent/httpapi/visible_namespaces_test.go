package httpapi_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/agent"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

func TestNodesAndPoolsNameNoOtherNamespace(t *testing.T) {
	s := startAgent(t, func(c *agent.Config) {
		withACLs(c)
		c.Client.FileRoots = []agent.FileRoot{
			{Path: "/usr/share", Namespaces: []string{"hidden-*"}}, {Path: "/usr/lib", Namespaces: []string{"hidden-team", "blue"}}}
	})
	ctx, root := t.Context(), s.clientFor(firstSecret)
	if _, err := root.BootstrapACL(ctx, firstSecret); err != nil {
		t.Fatal(err)
	}
	reader := s.clientFor(s.grant("blue", "namespace \"blue\" { policy = \"write\" }\nnode { policy = \"read\" }"))
	pool := sheaf.Pool{Name: "spot", Max: 1, Namespaces: []string{"hidden-team"},
		Node: sheaf.PoolNode{Cores: 1, Memory: 1 << 30, Sources: []string{"file:///hidden"}}}
	if err := errors.Join(root.PutNamespace(ctx, "hidden-team", api.NamespaceRequest{}), root.PutPool(ctx, pool)); err != nil {
		t.Fatal(err)
	}
	read := func(c *api.Client) string {
		nodes, _, err := c.Nodes(ctx, api.Read{})
		pools, poolErr := c.Pools(ctx)
		if err != nil || poolErr != nil {
			t.Fatal(err, poolErr)
		}
		text, _ := json.Marshal([]any{nodes, pools})
		return string(text)
	}
	if got := read(reader); strings.Contains(got, hiddenName) || strings.Contains(got, "/usr/share") || !strings.Contains(got, "/usr/lib") {
		t.Errorf("got %s, want only the directory of blue", got)
	}
	if got := read(root); strings.Count(got, hiddenName) != 4 {
		t.Errorf("got %s for a management token, want everything", got)
	}
}
