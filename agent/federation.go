package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/agent/audit"
	"github.com/sheaf-run/agent/agent/httpapi"
	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/server/multiregion/link"
	"github.com/sheaf-run/agent/sheaf"
)

// FederationConfig joins the region to others. Only servers take part.
type FederationConfig struct {
	Name          string   `hcl:"name"`                   // of this region in the federation
	Join          []string `hcl:"join,optional"`          // federation addresses of servers in other regions
	Authoritative string   `hcl:"authoritative,optional"` // region whose access rules apply everywhere; Name
	CA            string   `hcl:"ca,optional"`            // file with the CAs of the other regions
	KeyFile       string   `hcl:"key_file,optional"`      // file with the federation's gossip keys, one a line

	// Accept has the namespaces in which each region may send work to this one; default: all regions in all namespaces.
	Accept map[string]sheaf.NamespacePatterns `hcl:"accept,optional"`
}

// maxFederationKeys limits the gossip keys, because every foreign packet is tried with all of them.
const maxFederationKeys = 8

func (c Config) checkFederation() error {
	f := c.Federation
	if f == nil {
		return nil
	}
	if !c.Server.Enabled {
		return sheaf.Invalid.New("only servers take part in a federation, and this agent is a client").WithField("federation").
			WithHint("remove the federation block")
	}
	if f.CA != "" && !c.TLS.enabled() {
		return sheaf.Invalid.New("the agent has no certificate of its own to show to other regions").WithField("federation.ca").
			WithHint("add a tls block, or remove ca")
	}
	if err := sheaf.CheckName("federation", f.Name); err != nil {
		return err
	}
	if f.Name == defaultRegion {
		return sheaf.Invalid.Errorf("federation name %q is ambiguous: every cluster calls itself that by default", f.Name).
			WithField("federation.name").WithHint("choose a name that no other region has")
	}
	for region, namespaces := range f.Accept {
		if region != "*" && sheaf.CheckName("region", region) != nil {
			return sheaf.Invalid.Errorf("%q is not the name of a region", region).WithField("federation.accept").
				WithHint(`write a name, or "*" for all other regions`)
		}
		if err := namespaces.Check("federation.accept." + region); err != nil {
			return err
		}
	}
	_, err := f.keys()
	return err
}

// keys returns the gossip keys of the federation, or none. The first one encrypts.
func (f *FederationConfig) keys() ([][]byte, error) {
	if f.KeyFile == "" {
		return nil, nil
	}
	invalid := func(msg string, err error) error {
		return sheaf.Invalid.New(msg).WithCause(err).WithField("federation.key_file").WithHint("`agent gossip keygen` prints a key")
	}
	b, err := readText(f.KeyFile)
	if err != nil {
		return nil, invalid("read the gossip keys of the federation", err)
	}
	lines := strings.Fields(string(b))
	if len(lines) == 0 || len(lines) > maxFederationKeys {
		return nil, invalid(fmt.Sprintf("%s has %d keys, not 1 to %d", f.KeyFile, len(lines), maxFederationKeys), nil)
	}
	var keys [][]byte
	for i, line := range lines {
		key, err := gossip.ParseKey(line)
		if err != nil {
			return nil, invalid(fmt.Sprintf("%s: key %d cannot be used", f.KeyFile, i+1), err)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// buildFederation opens the federation's port and creates this server's part in it.
func (a *Agent) buildFederation() error {
	c := a.conf.Federation
	if c == nil {
		return nil
	}
	keys, err := c.keys()
	if err != nil {
		return err
	}
	var trust *pki.Trust
	if a.keys != nil {
		if trust, err = pki.LoadTrust(a.keys, c.CA); err != nil {
			return err
		}
	}
	port := a.conf.Ports.Federation
	sockets, err := federation.Listen(a.conf.Bind, port)
	if errors.Is(err, syscall.EADDRINUSE) {
		return sheaf.Unavailable.Errorf("port %d for the federation is already in use", port).WithField("ports.federation").
			WithHint("stop the other program, or set another port in the configuration: ports { federation = … }")
	} else if err != nil {
		return fmt.Errorf("listen for other regions: %w", err)
	}
	a.sockets, a.trust = sockets, trust
	if a.federation, err = federation.New(federation.Config{
		Name: c.Name, Region: a.conf.Region, Cluster: a.server.Cluster, Server: a.conf.Name, Version: a.opts.Version,
		Authoritative: c.Authoritative, Join: c.Join, Keys: keys, Trust: trust, Sockets: sockets, Advertise: a.conf.Advertise,
		KnownFile: dataPath(a.conf.DataDir, filepath.Join("federation", "regions.json")),
		Logger:    a.log.With("part", "federation"),
	}); err != nil {
		return err
	}
	a.server.Federate(a.federation)
	a.server.SetAdmission(link.Admission{Accept: c.Accept, Audit: a.auditShare})
	if c.Accept == nil {
		a.log.Warn("every region of the federation may run tasks here, with this region's secrets",
			"remedy", `list regions and their namespaces in the federation block, as in accept = { "*" = ["*"] }`)
	}
	a.registry.MustRegister(a.federation.Metrics())
	return nil
}

// auditShare records that another region has sent a run.
func (a *Agent) auditShare(home, namespace string, run sheaf.RunID, rejection error) {
	if a.audit == nil {
		return
	}
	r := audit.Record{Result: audit.Done, Status: http.StatusOK, Region: a.conf.Federation.Name, From: home, Agent: a.conf.Name,
		Method: "SHARE", Endpoint: "federation", Kind: "run", Object: string(run), Namespace: namespace}
	if rejection != nil {
		r.Result, r.Status, r.Code = audit.Rejected, http.StatusForbidden, string(sheaf.ClassOf(rejection))
	}
	a.audit.Write(r)
}

// serveRegions lets other regions use the API.
func (a *Agent) serveRegions(httpAPI *httpapi.API) {
	if a.federation != nil {
		a.federation.Serve(httpAPI.WithSharePlans(httpAPI.RegionHandler()))
	}
}

// runFederation takes part in the federation until ctx ends.
func (a *Agent) runFederation(ctx context.Context) error {
	if a.federation == nil {
		return nil
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return a.federation.Run(ctx) })
	g.Go(func() error {
		for {
			changed := a.server.LeaderChanged()
			a.federation.Lead(a.server.IsLeader())
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			}
		}
	})
	return g.Wait()
}
