package regions

import (
	"context"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// authoritativeRegionCutOff: while the authoritative region is cut off, all policies and global tokens keep working in the others, also
// between them. Nobody can change them, and local tokens can still be created.
//
// The region is the home of a run, too. The others finish what they have of it, and keep it until the home responds.
func authoritativeRegionCutOff(f *federation, t *testing.T) {
	reader, _ := f.createToken(t, "reads-jobs", `namespace "default" {
  policy = "read"
}`)
	l := f.newLedger(t, "home-away", f.us, partitionsPerRegion(), sheaf.UnreachableWait)
	l.waitMidway()
	f.us.cut(inbound, outbound)
	cut := time.Now()
	l.release()
	f.checkUnreachable(t, f.us, cut)
	for _, pair := range [][2]*region{{f.eu, f.ap}, {f.ap, f.eu}} {
		from, to := pair[0], pair[1]
		for _, region := range []string{"", to.name} {
			c := connect(from.Clients[0], region, reader)
			if _, err := harness.Call(func(ctx context.Context) ([]sheaf.RunStub, error) {
				runs, _, err := c.Runs(ctx, api.Read{})
				return runs, err
			}); err != nil {
				t.Errorf("from %s, a global token may not read runs in region %q: %v", from.name, region, err)
			}
			if _, err := harness.Call(func(ctx context.Context) (sheaf.RunStub, error) {
				return c.Stop(ctx, "none")
			}); sheaf.ClassOf(err) != sheaf.Denied && sheaf.ClassOf(err) != sheaf.NotFound {
				t.Errorf("from %s, stop a run in region %q with a read-only token: got %v, want it denied", from.name, region, err)
			}
			if _, err := harness.Call(connect(from.Clients[0], region, f.rootToken).ACLAuthority); err != nil {
				t.Errorf("from %s, the global management token fails in region %q: %v", from.name, region, err)
			}
		}
		start := time.Now()
		ctx, stop := context.WithTimeout(context.Background(), harness.Timeout)
		defer stop()
		err := connect(from.Clients[0], "", f.rootToken).PutPolicy(ctx, "new", api.PolicyRequest{Rules: "node {\n  policy = \"read\"\n}"})
		if elapsed := time.Since(start); sheaf.ClassOf(err) != sheaf.Unavailable || elapsed > detectionLimit {
			t.Errorf("a policy written in %s without the authoritative region is answered after %s: %v", from.name, elapsed, err)
		}
		if _, err := from.Clients[0].API.CreateToken(ctx,
			api.TokenRequest{Name: "local", Type: sheaf.TokenManagement}); err != nil {
			t.Errorf("create a local token in %s: %v", from.name, err)
		}
	}
	if f.us.network.Dropped() == 0 {
		t.Error("got no dropped packets, want some")
	}
	time.Sleep(outageDuration() - time.Since(cut))
	f.us.heal()
	l.checkExactlyOnce(f.eu)
}

// createToken creates a global token with a policy of its own, and returns its secret and accessor.
func (f *federation) createToken(t *testing.T, name, rules string) (secret, accessor string) {
	t.Helper()
	c := connect(f.us.Leader(), "", f.rootToken)
	created, err := harness.Call(func(ctx context.Context) (api.NewToken, error) {
		if err := c.PutPolicy(ctx, name, api.PolicyRequest{Rules: rules}); err != nil {
			return api.NewToken{}, err
		}
		return c.CreateToken(ctx, api.TokenRequest{Name: name, Type: sheaf.TokenClient, Policies: []string{name}, Global: true})
	})
	if err != nil || len(created.Missing) > 0 {
		t.Fatalf("create global token %s: %v, missing in %v", name, err, created.Missing)
	}
	return created.Secret, created.Accessor
}
