package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/sheaf"
)

// TestAccessInTwoRegions: access rules are written from any region with a global token, and everything that exists goes
// on while the authoritative region is away.
func TestAccessInTwoRegions(t *testing.T) {
	cas := map[string]*pkitest.Authority{"eu": pkitest.New(t), "us": pkitest.New(t)}
	ca, key := writeTemp(t, string(cas["eu"].Pair().Cert)+string(cas["us"].Pair().Cert)), writeTemp(t, gossip.NewKey())
	member := func(name string, join ...string) *Agent {
		conf := securedConfig(cas[name], pki.Server, "s1", gossip.NewKey())
		conf.ACL = &ACLConfig{Enabled: true}
		conf.Federation = &FederationConfig{Name: name, Authoritative: "eu", CA: ca, KeyFile: key, Join: join}
		return startAgent(t, conf)
	}
	agents := map[string]*Agent{"eu": member("eu")}
	agents["us"] = member("us", agents["eu"].federation.Address())
	in := func(region, secret string) *api.Client {
		c, err := api.New(api.Config{Address: agents[region].HTTPAddress(), CACert: cas[region].CA(), Token: secret})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	ctx := t.Context()
	check := func(what string, err error, class sheaf.Class, wantMsg string) {
		t.Helper()
		if err == nil && class == "" {
			return
		}
		if err == nil || sheaf.ClassOf(err) != class || !strings.Contains(errorWithHint(err), wantMsg) {
			t.Errorf("%s: got %s, want %s %q", what, errorWithHint(err), class, wantMsg)
		}
	}
	first := map[string]string{}
	for region := range agents {
		created, err := in(region, "").BootstrapACL(ctx, "")
		if err != nil {
			t.Fatal(err)
		}
		first[region] = created.Secret
	}
	for deadline := time.Now().Add(testTimeout); ; {
		got, err := in("us", first["us"]).ACLAuthority(ctx)
		if err != nil || got.Region != "eu" || got.Here || time.Now().After(deadline) {
			t.Fatalf("authority of us: got %+v, %v, want eu", got, err)
		}
		if got.Follows {
			break
		}
		time.Sleep(20 * time.Millisecond) // polls: us hears of it over the network
	}
	const rules = `namespace "*" { policy = "write" }`
	check("a local token writes a policy elsewhere", in("us", first["us"]).PutPolicy(ctx, "team", api.PolicyRequest{Rules: rules}),
		sheaf.NoIdentity, "use a global token")

	global, err := in("eu", first["eu"]).CreateToken(ctx, api.TokenRequest{Type: sheaf.TokenManagement, Global: true})
	if err != nil || !global.Global || len(global.Missing) > 0 { // a region that can be reached has it within seconds
		t.Fatalf("got token %+v, %v, want a global one that all regions have", global, err)
	}
	root := in("us", global.Secret)
	check("a policy from us", root.PutPolicy(ctx, "team", api.PolicyRequest{Rules: rules}), "", "")
	check("an invalid policy", root.PutPolicy(ctx, "team", api.PolicyRequest{Rules: "x"}), sheaf.Invalid, `region "eu"`)
	check("a namespace from us", root.PutNamespace(ctx, "lab", api.NamespaceRequest{}), "", "")
	for region := range agents {
		p, err := in(region, global.Secret).Policy(ctx, "team")
		if err != nil || p.Rules != rules {
			t.Errorf("%s: got %+v, %v, want the policy", region, p, err)
		}
	}
	forwarding, err := api.New(api.Config{Address: agents["eu"].HTTPAddress(), CACert: cas["eu"].CA(), Token: global.Secret,
		Region: "us"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(forwarding.Close)
	check("a policy through two regions", forwarding.PutPolicy(ctx, "team", api.PolicyRequest{Rules: rules}), sheaf.Invalid, "-region eu")
	globalToken, err := root.CreateToken(ctx, api.TokenRequest{Type: sheaf.TokenClient, Policies: []string{"team"}, Global: true})
	check("a global token from us", err, "", "")
	local, err := in("us", first["us"]).CreateToken(ctx, api.TokenRequest{Type: sheaf.TokenClient, Policies: []string{"team"}})
	check("a local token", err, "", "")
	jobs := func(region, secret string) error {
		_, _, err := in(region, secret).Runs(ctx, api.Read{})
		return err
	}
	check("global in eu", jobs("eu", globalToken.Secret), "", "")
	check("global in us", jobs("us", globalToken.Secret), "", "")
	check("local in us", jobs("us", local.Secret), "", "")
	check("local in eu", jobs("eu", local.Secret), sheaf.NoIdentity, "not known")
	check("a namespace is deleted", root.DeleteNamespace(ctx, "lab"), "", "")
	check("it is gone", root.DeleteNamespace(ctx, "lab"), sheaf.NotFound, `"lab"`)

	eu := agents["eu"]
	eu.leftOnce.Do(func() { close(eu.left) })
	for deadline := time.After(testTimeout); ; {
		changed := agents["us"].federation.Changed()
		if _, err := agents["us"].federation.To("eu"); err != nil {
			break
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatal("us did not detect that eu has stopped")
		}
	}
	check("a policy while eu is away", root.PutPolicy(ctx, "team", api.PolicyRequest{Rules: rules}), sheaf.Unavailable,
		`written in region "eu"`)
	check("a token is deleted meanwhile", root.DeleteToken(ctx, globalToken.Accessor), sheaf.Unavailable, `written in region "eu"`)
	check("the global token still works", jobs("us", globalToken.Secret), "", "")
	_, err = in("us", first["us"]).CreateToken(ctx, api.TokenRequest{Type: sheaf.TokenClient, Policies: []string{"team"}})
	check("another local token", err, "", "")
	check("a local token is deleted", root.DeleteToken(ctx, local.Accessor), "", "")
	check("a global token is revoked here", root.RevokeHere(ctx, globalToken.Accessor), "", "")
	check("it no longer works", jobs("us", globalToken.Secret), sheaf.NoIdentity, "not known")
}
