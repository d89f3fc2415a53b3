package regions

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/sheaf"
)

// federation is three regions that know each other.
type federation struct {
	t          *harness.SharedT
	dir        string
	wan        *wan
	s3         *s3test.Service // all clients may write its bucket "lake"
	us, eu, ap *region         // us is authoritative
	rootToken  string          // a global management token
}

// startFederation starts the regions, and waits until each reaches the others.
func startFederation(t *testing.T) *federation {
	t.Helper()
	f := &federation{t: &harness.SharedT{T: t}, dir: harness.TempDir(t), s3: s3test.Start(t, "lake")}
	// Four subnets of 32 addresses: the wide area network, and one for each region.
	const bits = 27
	all := harness.NextSubnet()
	subnet := func(n int) netip.Prefix { return netip.PrefixFrom(nthAddress(all, n<<(32-bits)), bits) }
	f.wan = newWAN(f.t, subnet(0))
	f.us, f.eu, f.ap = f.newRegion("us", subnet(1), 3), f.newRegion("eu", subnet(2), 1), f.newRegion("ap", subnet(3), 1)
	key := f.us.Config.Keys.Generate("gossip", "federation.key")
	for _, r := range f.regions() {
		caFile, certs, join := filepath.Join(r.Dir, "regions.pem"), "", []string{}
		for _, other := range f.regions() {
			if other != r {
				certs += harness.ReadFile(t, other.Config.Keys.CACert)
				join = append(join, strconv.Quote(other.Servers[0].FederationAddress()))
			}
		}
		harness.WriteFile(t, caFile, certs)
		for _, s := range r.Servers {
			s.Body += fmt.Sprintf(federationBlock, r.name, strings.Join(join, ", "), caFile, key)
		}
		r.Spawn()
	}
	for _, r := range f.regions() {
		r.WaitReady()
	}
	f.waitConnected()
	token, err := harness.Call(func(ctx context.Context) (api.NewToken, error) {
		return f.us.Leader().API.CreateToken(ctx, api.TokenRequest{Name: "root", Type: sheaf.TokenManagement, Global: true})
	})
	if err != nil || len(token.Missing) > 0 {
		t.Fatalf("create a global token: %v, missing in %v", err, token.Missing)
	}
	f.rootToken = token.Secret
	return f
}

const federationBlock = `
federation {
  name          = %q
  authoritative = "us"
  join          = [%s]
  ca            = %q
  key_file      = %q
}`

func (f *federation) regions() []*region { return []*region{f.us, f.eu, f.ap} }

// waitConnected waits until every server reaches all regions.
func (f *federation) waitConnected() {
	f.t.Helper()
	for _, r := range f.regions() {
		for _, s := range r.Servers {
			harness.WaitFor(f.t, s.Name+" reaches all regions", func() bool { return len(reachableRegions(s)) == len(f.regions()) })
		}
	}
}

// reachableRegions returns the other regions that the agent reports as reachable, and its own, with their round trips.
func reachableRegions(a *harness.Agent) map[string]time.Duration {
	list, err := harness.Probe(a.API.RegionStatus)
	if err != nil {
		return nil
	}
	reached := map[string]time.Duration{}
	for _, x := range list {
		if x.Reachable {
			reached[x.Name] = time.Duration(x.RoundTripMs * float64(time.Millisecond))
		}
	}
	return reached
}

// command runs a command against an agent with the global management token, and returns its stdout.
func (f *federation) command(a *harness.Agent, args ...string) (string, error) {
	return harness.Command{Env: append(a.Env(), "SHEAF_TOKEN="+f.rootToken)}.Run(args...).Output()
}

// recover undoes all faults.
func (f *federation) recover() {
	f.t.Helper()
	for _, r := range f.regions() {
		r.heal()
		r.Recover()
	}
	f.waitConnected()
}
