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

// Region is a region of the federation, as the region that answers sees it.
type Region struct {
	Name      string `json:"name"`              // in the federation
	Here      bool   `json:"here"`              // the region that answers
	OwnName   string `json:"own_name"`          // in its configuration, certificates and jobs; usually "global"
	Cluster   string `json:"cluster,omitempty"` // the cluster's ID
	Reachable bool   `json:"reachable"`         // requests get through
	// RoundTripMs is the duration of a short exchange, in milliseconds; 0 if it is unknown.
	RoundTripMs float64        `json:"round_trip_ms,omitempty"`
	Heard       *time.Time     `json:"last_heard,omitempty"` // when it last answered; nil if it never did
	Servers     []RegionServer `json:"servers"`
	Problem     string         `json:"problem,omitempty"` // a conflict about its name, or why it refuses this region
	// NotAccepted says why the region that answers takes no work of this one until an operator accepts its state.
	NotAccepted string `json:"not_accepted,omitempty"`
}

// RegionRequest names a region.
type RegionRequest struct {
	Region string `json:"region"`
}

// RegionRemoval removes a region.
type RegionRemoval struct {
	Region string `json:"region"`
	DryRun bool   `json:"dry_run,omitempty"` // change nothing, and only return the claims
}

// RegionClaims is what ends when a region is removed.
type RegionClaims struct {
	Runs         int      `json:"runs"`               // unfinished runs that have partitions or outputs there
	Assigned     int      `json:"assigned"`           // their partitions that the region has: others run them if they can read the inputs
	Outputs      int      `json:"outputs"`            // outputs that lie there and are lost, also those of finished runs
	Shares       int      `json:"shares"`             // runs of the region that have a share here, which is deleted
	ShareOutputs int      `json:"share_outputs"`      // outputs in these shares
	Remember     []string `json:"remember,omitempty"` // servers that did not answer and still know the region
}

// AcceptRegion lets a region continue from a restored snapshot, or as another cluster: the region that answers takes its
// work again.
func (c *Client) AcceptRegion(ctx context.Context, region string) error {
	return c.send(ctx, http.MethodPost, "/v1/regions/accept", url.Values{}, RegionRequest{Region: region}, nil)
}

// RemoveRegion removes a region that cannot be reached, and returns the claims that ended. With dryRun it changes nothing.
func (c *Client) RemoveRegion(ctx context.Context, region string, dryRun bool) (RegionClaims, error) {
	var out RegionClaims
	return out, c.send(ctx, http.MethodPost, "/v1/regions/remove", url.Values{}, RegionRemoval{Region: region, DryRun: dryRun}, &out)
}

// ForgetRegion makes the server that answers forget a region that cannot be reached, so that another cluster may take its
// name. RemoveRegion does this on all servers.
func (c *Client) ForgetRegion(ctx context.Context, region string) error {
	return c.send(ctx, http.MethodPost, "/v1/agent/forget-region", url.Values{}, RegionRequest{Region: region}, nil)
}

// RegionServer is a server of a region.
type RegionServer struct {
	Name      string `json:"name"`
	Address   string `json:"address"` // for other servers
	Version   string `json:"version"`
	Leader    bool   `json:"leader"`
	Reachable bool   `json:"reachable"`
}

// Regions lists the names of the regions that the agent knows.
func (c *Client) Regions(ctx context.Context) ([]string, error) {
	var out []string
	_, err := c.get(ctx, "/v1/regions", Read{}, &out)
	return out, err
}

// RegionStatus lists the regions with their servers, and whether they can be reached.
func (c *Client) RegionStatus(ctx context.Context) ([]Region, error) {
	var out []Region
	_, err := c.get(ctx, "/v1/regions/status", Read{}, &out)
	return out, err
}

// below returns the path that reaches an endpoint in a region.
func below(region, path string) string {
	return "/v1/region/" + region + "/" + strings.TrimPrefix(strings.TrimPrefix(path, "/v1"), "/")
}

// inRegion sends a request to the client's region. An agent of an earlier version knows only its own region: the
// request then goes to the agent itself if that is the region, and fails otherwise.
func (c *Client) inRegion(ctx context.Context, method, path string, q url.Values, body any, header http.Header) (*http.Response, error) {
	if _, once := body.(io.Reader); once && !c.passesOn.Load() && !c.direct.Load() {
		// The body cannot be sent twice, so a request without one finds out whether the agent knows the path.
		resp, err := c.inRegion(ctx, http.MethodGet, "/livez", nil, nil, nil)
		if err != nil {
			return nil, err
		}
		resp.Body.Close()
	}
	if !c.direct.Load() {
		resp, err := c.request(ctx, method, below(c.conf.Region, path), q, body, header)
		if !unknownPath(err) {
			if err == nil {
				c.passesOn.Store(true)
			}
			return resp, err
		}
		if err := c.sameRegion(ctx); err != nil {
			return nil, err
		}
		c.direct.Store(true)
	}
	return c.request(ctx, method, path, q, body, header)
}

// unknownPath reports whether an agent of an earlier version answered, which lacks the paths below /v1/region/.
func unknownPath(err error) bool {
	var e *sheaf.Error
	return errors.As(err, &e) && e.Class == sheaf.NotFound && strings.HasPrefix(e.Msg, sheaf.MsgUnknownRoute) &&
		strings.Contains(e.Msg, " /v1/region/")
}

// sameRegion returns an error unless the agent, of an earlier version, is in the client's region.
func (c *Client) sameRegion(ctx context.Context) error {
	fail := func(class sheaf.Class, why string) error {
		return class.Errorf("the agent at %s cannot pass requests on to region %q: %s", c.base().Host, c.conf.Region, why).
			WithField("region").WithHintf("upgrade it, or connect to an agent of region %s with -address or SHEAF_ADDR", c.conf.Region)
	}
	resp, err := c.request(ctx, http.MethodGet, "/v1/agent/self", nil, nil, nil)
	if class := sheaf.ClassOf(err); err != nil && class != sheaf.NoIdentity && class != sheaf.Denied {
		return err
	}
	if err == nil {
		var self Self
		if err := decode(resp, "/v1/agent/self", &self); err != nil {
			return err
		}
		if self.Region != c.conf.Region {
			return fail(sheaf.Unsupported, fmt.Sprintf("its version %s knows only its own region, %q", self.Version, self.Region))
		}
		return nil
	}
	// The token may not read the agent's region, but the certificate names it, too.
	if resp, err = c.request(ctx, http.MethodGet, "/livez", nil, nil, nil); err != nil {
		return err
	}
	resp.Body.Close()
	region := ""
	if resp.TLS != nil && len(resp.TLS.PeerCertificates) > 0 {
		region = regionOf(resp.TLS.PeerCertificates[0].DNSNames)
	}
	switch region {
	case c.conf.Region:
		return nil
	case "":
		return fail(sheaf.Denied, "its version is too old, and the token may not read whether that is its own region")
	}
	return fail(sheaf.Unsupported, fmt.Sprintf("its version is too old and knows only its own region, %q", region))
}

// regionOf returns the region in the names of an agent's certificate, ROLE.REGION.sheaf and NAME.ROLE.REGION.sheaf.
func regionOf(names []string) string {
	group := ""
	for _, name := range names {
		if own, ok := strings.CutSuffix(name, ".sheaf"); ok && (group == "" || len(own) < len(group)) {
			group = own
		}
	}
	_, region, _ := strings.Cut(group, ".")
	return region
}
