package regions

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/machine"
	"github.com/sheaf-run/agent/e2e/trial"
	"github.com/sheaf-run/agent/sheaf"
)

// current is the test that uses the federation at the moment: the running subtest, if there is one.
type current struct{ *testing.T }

// federation is three regions that know each other.
type federation struct {
	t          *current
	dir        string
	wan        *wan
	us, eu, ap *region // us is authoritative
	root       string  // a global management token
}

// begin starts the federation, and waits until every region reaches every other one. It is removed when the test ends.
func begin(t *testing.T) *federation {
	t.Helper()
	f := &federation{t: &current{t}, dir: filepath.Join(scratch, "federation")}
	t.Cleanup(func() { os.RemoveAll(f.dir) })
	// Four subnets of 32 addresses: the wide area network, and one for each region.
	const length = 27
	all := machine.ClaimSubnet(f.t)
	part := func(n int) netip.Prefix { return netip.PrefixFrom(at(all, n<<(32-length)), length) }
	f.wan = newWAN(f.t, part(0))
	f.us = newRegion(f, "us", machine.NewNetwork(f.t, part(1)), 3, 2)
	f.eu = newRegion(f, "eu", machine.NewNetwork(f.t, part(2)), 1, 2)
	f.ap = newRegion(f, "ap", machine.NewNetwork(f.t, part(3)), 1, 2)
	t.Cleanup(f.end)
	key := filepath.Join(f.dir, "federation.key")
	trial.Write(t, key, offline(f.t, "gossip", "keygen")+"\n")
	var starting sync.WaitGroup
	for _, r := range f.regions() {
		others, join := "", []string{}
		for _, o := range f.regions() {
			if o != r {
				ca, err := os.ReadFile(o.ca())
				if err != nil {
					t.Fatal(err)
				}
				others += string(ca)
				join = append(join, fmt.Sprintf("%q", o.servers[0].Address.String()+":7613"))
			}
		}
		trial.Write(t, filepath.Join(r.dir, "regions.pem"), others)
		block := fmt.Sprintf(
			"federation {\n  name          = %q\n  authoritative = \"us\"\n  join          = [%s]\n  ca            = %q\n  key_file      = %q\n}\n",
			r.name, strings.Join(join, ", "), filepath.Join(r.dir, "regions.pem"), key)
		starting.Go(func() {
			r.start(block)
			r.bootstrap()
		})
	}
	starting.Wait()
	if f.t.Failed() {
		f.t.FailNow()
	}
	f.connected()
	made, err := demand(func(ctx context.Context) (api.NewToken, error) {
		return f.us.leader().client("", f.us.token).CreateToken(ctx,
			api.TokenRequest{Name: "root", Type: sheaf.TokenManagement, Global: true})
	})
	if err != nil || len(made.Missing) > 0 {
		t.Fatalf("create a global token: %v, not known in %v", err, made.Missing)
	}
	f.root = made.Secret
	return f
}

func (f *federation) regions() []*region { return []*region{f.us, f.eu, f.ap} }

// use attributes the federation's failures to a subtest until it ends.
func (f *federation) use(t *testing.T) {
	was := f.t.T
	f.t.T = t
	t.Cleanup(func() { f.t.T = was })
}

// connected waits until every server reaches all regions.
func (f *federation) connected() {
	f.t.Helper()
	for _, r := range f.regions() {
		for _, s := range r.servers {
			trial.Await(f.t, s.name+" reaches all regions", func() bool { return len(s.reaches()) == len(f.regions()) })
		}
	}
}

// reaches returns the other regions that the agent says it reaches, and its own, with their round trips.
func (a *agent) reaches() map[string]time.Duration {
	list, err := ask(a.client("", a.r.token).RegionStatus)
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

// whole undoes all faults.
func (f *federation) whole() {
	f.t.Helper()
	for _, r := range f.regions() {
		r.whole()
	}
	f.connected()
}

// end stops everything, and prints the end of the logs if the test has failed.
func (f *federation) end() {
	for _, r := range f.regions() {
		for _, a := range r.all() {
			if f.t.Failed() {
				f.t.Logf("%s ends its log with\n%s", a.name, tail(a.log, 15))
			}
			a.Thaw()
			if a.Running() {
				a.Crash()
			}
		}
	}
}
