package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Region is a region of the federation, as the responding region sees it.
type Region struct {
	Name      string `json:"name"`              // in the federation
	Here      bool   `json:"here"`              // the responding region
	OwnName   string `json:"own_name"`          // in its configuration, certificates and jobs; usually "global"
	Cluster   string `json:"cluster,omitempty"` // the cluster's ID
	Reachable bool   `json:"reachable"`         // requests get through
	// RoundTripMs is the duration of a short exchange, in milliseconds; 0 if it is unknown.
	RoundTripMs float64        `json:"round_trip_ms,omitempty"`
	Heard       *time.Time     `json:"last_heard,omitempty"` // when it last responded; nil if it never did
	Servers     []RegionServer `json:"servers"`              // those that are known
	Problem     string         `json:"problem,omitempty"`    // a conflict about its name, or why it rejects this region
	// NotAccepted is the reason why the responding region accepts no work from this one until an operator accepts its state.
	NotAccepted string `json:"not_accepted,omitempty"`
}

// RegionRequest names a region.
type RegionRequest struct {
	Region  string `json:"region"`            // its name in the federation
	Removed bool   `json:"removed,omitempty"` // for forgetting: also end the trust in it, even if it is running
}

// RegionRemoval removes a region.
type RegionRemoval struct {
	Region string `json:"region"`            // its name in the federation
	DryRun bool   `json:"dry_run,omitempty"` // change nothing, and only return the claims
	Force  bool   `json:"force,omitempty"`   // remove it even if it is running; only in federations of `agent cluster init`
}

// RegionClaims is what is lost when a region is removed.
type RegionClaims struct {
	Hint         string   `json:"hint,omitempty"`     // what the operator has to do next
	Runs         int      `json:"runs"`               // unfinished runs that have partitions or outputs there
	Assigned     int      `json:"assigned"`           // their partitions that the region has: others run them if they can read the inputs
	Outputs      int      `json:"outputs"`            // outputs that are stored there and are lost, also those of finished runs
	Shares       int      `json:"shares"`             // runs of the region that have a share here, which is deleted
	ShareOutputs int      `json:"share_outputs"`      // outputs in these shares
	Remember     []string `json:"remember,omitempty"` // servers that did not respond and still know the region
}

// AcceptRegion lets a region continue from a restored snapshot, or as another cluster: the responding region accepts its work again.
func (c *Client) AcceptRegion(ctx context.Context, region string) error {
	return c.send(ctx, http.MethodPost, "/v1/regions/accept", nil, RegionRequest{Region: region})
}

// RemoveRegion removes a region that cannot be reached, and returns the claims that ended. With dryRun it changes nothing.
func (c *Client) RemoveRegion(ctx context.Context, region string, dryRun bool) (RegionClaims, error) {
	return c.RemoveRegionWith(ctx, RegionRemoval{Region: region, DryRun: dryRun})
}

// RemoveRegionWith is RemoveRegion with all options.
func (c *Client) RemoveRegionWith(ctx context.Context, req RegionRemoval) (RegionClaims, error) {
	return call[RegionClaims](ctx, c, http.MethodPost, "/v1/regions/remove", nil, req)
}

// ForgetRegion makes the responding server forget a region that cannot be reached, so that another cluster may take its
// name. RemoveRegion does this on all servers.
func (c *Client) ForgetRegion(ctx context.Context, region string) error {
	return c.send(ctx, http.MethodPost, "/v1/agent/forget-region", nil, RegionRequest{Region: region})
}

// RegionServer is a server of a region.
type RegionServer struct {
	Name      string `json:"name"`      // of its agent
	Address   string `json:"address"`   // for other servers
	Version   string `json:"version"`   // of its program
	Leader    bool   `json:"leader"`    // it leads its region
	Reachable bool   `json:"reachable"` // requests get through
}

// Regions lists the names of the regions that the agent knows.
func (c *Client) Regions(ctx context.Context) ([]string, error) {
	return get[[]string](ctx, c, "/v1/regions")
}

// RegionStatus lists the regions with their servers, and whether they can be reached.
func (c *Client) RegionStatus(ctx context.Context) ([]Region, error) {
	return get[[]Region](ctx, c, "/v1/regions/status")
}

// regionPath returns the path that reaches an endpoint in a region.
func regionPath(region, path string) string {
	return "/v1/region/" + region + "/" + strings.TrimPrefix(strings.TrimPrefix(path, "/v1"), "/")
}

// doInRegion sends a request to the client's region. An agent of 0.1.0 knows only its own region: the
// request then goes to the agent itself if that is the region, and fails otherwise.
func (c *Client) doInRegion(ctx context.Context, method, path string, q url.Values, body any, header http.Header) (*http.Response, error) {
	if _, isStream := body.(io.Reader); isStream && !c.forwards.Load() && !c.direct.Load() {
		// The body cannot be sent twice, so a request without one finds out whether the agent knows the path.
		resp, err := c.doInRegion(ctx, http.MethodGet, "/livez", nil, nil, nil)
		if err != nil {
			return nil, err
		}
		resp.Body.Close()
	}
	if !c.direct.Load() {
		resp, err := c.doWithFailover(ctx, method, regionPath(c.conf.Region, path), q, body, header)
		if !isUnknownRegionRoute(err) {
			if err == nil {
				c.forwards.Store(true)
			}
			return resp, err
		}
		if err := c.checkOwnRegion(ctx); err != nil {
			return nil, err
		}
		c.direct.Store(true)
	}
	return c.doWithFailover(ctx, method, path, q, body, header)
}

// isUnknownRegionRoute reports whether an agent does not have the routes below /v1/region/. Agents of 0.1.0 show that only in the message.
func isUnknownRegionRoute(err error) bool {
	e, ok := errors.AsType[*sheaf.Error](err)
	return ok && e.Class == sheaf.NotFound && strings.HasPrefix(e.Msg, sheaf.MsgUnknownRoute) &&
		strings.Contains(e.Msg, " /v1/region/")
}

// checkOwnRegion returns an error unless the agent, which is of 0.1.0, is in the client's region.
func (c *Client) checkOwnRegion(ctx context.Context) error {
	fail := func(class sheaf.Class, reason string) error {
		return class.Errorf("the agent at %s cannot pass requests on to region %q: %s", c.currentURL().Host, c.conf.Region, reason).
			WithField("region").WithHintf("upgrade it, or connect to an agent of region %s with -address or SHEAF_ADDR", c.conf.Region)
	}
	resp, err := c.doWithFailover(ctx, http.MethodGet, "/v1/agent/self", nil, nil, nil)
	if class := sheaf.ClassOf(err); err != nil && class != sheaf.NoIdentity && class != sheaf.Denied {
		return err
	}
	if err == nil {
		self, err := decode[Self](resp, nil)
		if err != nil {
			return err
		}
		if self.Region != c.conf.Region {
			return fail(sheaf.Unsupported, fmt.Sprintf("its version %s knows only its own region, %q", self.Version, self.Region))
		}
		return nil
	}
	// The token may not read the agent's region, but the certificate names it, too.
	if resp, err = c.doWithFailover(ctx, http.MethodGet, "/livez", nil, nil, nil); err != nil {
		return err
	}
	resp.Body.Close()
	region := ""
	if resp.TLS != nil && len(resp.TLS.PeerCertificates) > 0 {
		region = certificateRegion(resp.TLS.PeerCertificates[0].DNSNames)
	}
	switch region {
	case c.conf.Region:
		return nil
	case "":
		return fail(sheaf.Denied, "its version is too old, and the token may not read whether that is its own region")
	}
	return fail(sheaf.Unsupported, fmt.Sprintf("its version is too old and knows only its own region, %q", region))
}

// certificateRegion returns the region in the names of an agent's certificate, ROLE.REGION.sheaf and NAME.ROLE.REGION.sheaf.
func certificateRegion(names []string) string {
	shortest := ""
	for _, name := range names {
		if prefix, ok := strings.CutSuffix(name, ".sheaf"); ok && (shortest == "" || len(prefix) < len(shortest)) {
			shortest = prefix
		}
	}
	_, region, _ := strings.Cut(shortest, ".")
	return region
}
