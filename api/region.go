package api

import (
	"context"
	"net/http"
	"strings"
	"time"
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
