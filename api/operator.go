package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Server is one server of the region.
type Server struct {
	ID      string `json:"id"`                // in the raft configuration
	Name    string `json:"name,omitempty"`    // of its agent; empty if gossip does not know it
	Version string `json:"version,omitempty"` // of its program
	Address string `json:"address"`           // host:port of its RPC listener
	HTTP    string `json:"http,omitempty"`    // address of its API
	Leader  bool   `json:"leader"`            // it is the leader
	Voter   bool   `json:"voter"`             // it counts for the quorum
	Alive   bool   `json:"alive"`             // according to gossip

	Health *ServerHealth `json:"health,omitempty"` // as the leader sees it; nil for a stale read
}

// ServerHealth is the health of a server.
type ServerHealth struct {
	Healthy     bool           `json:"healthy"`      // it meets autopilot's limits
	StableSince time.Time      `json:"stable_since"` // time of the last change of Healthy
	LastContact sheaf.Duration `json:"last_contact"` // time since it heard from the leader; negative if never
	LastTerm    uint64         `json:"last_term"`    // of its newest log entry
	LastIndex   uint64         `json:"last_index"`   // of its newest log entry
}

// RemovePeer names a server to remove from the raft configuration.
type RemovePeer struct {
	ID    string `json:"id" maxLength:"128"` // of the server
	Force bool   `json:"force,omitempty"`    // remove it even if gossip reports it alive
}

// TransferLeadership names the voter that becomes leader. Without an ID it is the most up-to-date voter.
type TransferLeadership struct {
	ID string `json:"id,omitempty" maxLength:"128"` // of the server
}

// AutopilotConfig holds autopilot's settings and the index at which they were set. Index 0 means the defaults.
type AutopilotConfig struct {
	sheaf.Autopilot
	ModifyIndex uint64 `json:"modify_index"` // of the last change; a write names the one that it has read
}

// AutopilotState is the health of the servers.
type AutopilotState struct {
	Healthy          bool     `json:"healthy"`           // all voters are healthy
	FailureTolerance int      `json:"failure_tolerance"` // servers that may fail without losing the quorum
	Leader           string   `json:"leader"`            // ID
	Servers          []Server `json:"servers"`           // with their health
}

// SnapshotInfo describes a saved snapshot.
type SnapshotInfo struct {
	Index   uint64          `json:"index"` // of the last entry included
	Term    uint64          `json:"term"`
	Time    time.Time       `json:"time"` // cluster time
	Cluster string          `json:"cluster"`
	Region  string          `json:"region"`
	Runs    int             `json:"runs"`
	Nodes   int             `json:"nodes"`
	Bytes   int64           `json:"bytes"`
	Tables  []SnapshotTable `json:"tables"`
}

// SnapshotTable is one table in a snapshot.
type SnapshotTable struct {
	Name  string `json:"name"`
	Rows  int    `json:"rows"`
	Bytes int64  `json:"bytes"`
}

// RestoredSnapshot describes a snapshot that was restored.
type RestoredSnapshot struct {
	Index uint64 `json:"index"` // of the log after the restore
	Runs  int    `json:"runs"`  // number of restored runs
	Nodes int    `json:"nodes"` // number of restored nodes
	// Rollback is set if the restore has brought back something that was meant to be gone.
	Rollback *Rollback `json:"rollback,omitempty"`
}

// Rollback describes what a restore has undone.
type Rollback struct {
	// Warnings names the deleted tokens that are valid again, and the standing jobs that repeat starts. A remedy follows a newline.
	Warnings []string `json:"warnings"`
}

// Levels has the level of the log's format, and the servers that block the newest one.
type Levels struct {
	Level  int         `json:"level"`  // at which the log is written
	Newest int         `json:"newest"` // that the leader's version supports
	Waits  []LevelWait `json:"waits"`  // the servers that block the newest level
	// Clients are those that block the newest level until they are upgraded or down.
	Clients []LevelClient `json:"clients,omitempty"`
}

// LevelClient is a client that blocks the newest level.
type LevelClient struct {
	ID       sheaf.NodeID `json:"id"`       // of its node
	Name     string       `json:"name"`     // of its node
	Version  string       `json:"version"`  // of its agent
	Supports int          `json:"supports"` // the highest level that it supports
}

// LevelWait is a server that blocks the newest level.
type LevelWait struct {
	Server
	Supports int    `json:"supports"` // the highest level that it supports, as far as is known
	Reason   string `json:"reason"`   // why it blocks
}

// Levels returns the level of the log's format, and what holds it back.
func (c *Client) Levels(ctx context.Context) (Levels, error) {
	return get[Levels](ctx, c, "/v1/operator/level")
}

// RaftPeers lists the servers. With stale, the agent responds from its own state and leaves out their health.
func (c *Client) RaftPeers(ctx context.Context, stale bool) ([]Server, error) {
	peers, _, err := query[[]Server](ctx, c, "/v1/operator/raft/peers", Read{Stale: stale})
	return peers, err
}

// RaftStats returns raft's statistics of the responding server.
func (c *Client) RaftStats(ctx context.Context) (map[string]string, error) {
	return get[map[string]string](ctx, c, "/v1/agent/raft")
}

// Settings returns the configuration of the responding agent, without secrets. Its keys are those of the
// configuration files.
func (c *Client) Settings(ctx context.Context) (map[string]any, error) {
	return get[map[string]any](ctx, c, "/v1/agent/config")
}

// RemovePeer removes a server from the raft configuration.
func (c *Client) RemovePeer(ctx context.Context, r RemovePeer) error {
	return c.send(ctx, http.MethodPost, "/v1/operator/raft/remove-peer", nil, r)
}

// TransferLeadership makes another voter the leader; an empty ID lets the leader choose.
func (c *Client) TransferLeadership(ctx context.Context, id string) error {
	return c.send(ctx, http.MethodPost, "/v1/operator/raft/transfer-leadership", nil, TransferLeadership{id})
}

// AutopilotConfig returns autopilot's settings.
func (c *Client) AutopilotConfig(ctx context.Context) (AutopilotConfig, error) {
	return get[AutopilotConfig](ctx, c, "/v1/operator/autopilot/config")
}

// SetAutopilotConfig replaces autopilot's settings if their index is still a.ModifyIndex; 0 replaces them in any case.
func (c *Client) SetAutopilotConfig(ctx context.Context, a AutopilotConfig) (AutopilotConfig, error) {
	return call[AutopilotConfig](ctx, c, http.MethodPut, "/v1/operator/autopilot/config", nil, a)
}

// AutopilotState returns the health of the servers.
func (c *Client) AutopilotState(ctx context.Context) (AutopilotState, error) {
	return get[AutopilotState](ctx, c, "/v1/operator/autopilot/state")
}

// Leave makes the responding agent leave the cluster and exit.
func (c *Client) Leave(ctx context.Context) error {
	return c.send(ctx, http.MethodPost, "/v1/agent/leave", nil, struct{}{})
}

// SaveSnapshot writes a snapshot of the state to w. The snapshot ends with its own digest.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	resp, err := c.do(ctx, http.MethodGet, "/v1/operator/snapshot", nil, nil, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("receive the snapshot: %w", err)
	}
	return nil
}

// RestoreSnapshot replaces the state of all servers with a saved snapshot. A snapshot of another cluster is rejected
// unless force is set.
func (c *Client) RestoreSnapshot(ctx context.Context, r io.Reader, force bool) (RestoredSnapshot, error) {
	q, header := url.Values{"force": {strconv.FormatBool(force)}}, http.Header{"Content-Type": {"application/octet-stream"}}
	return decode[RestoredSnapshot](c.do(ctx, http.MethodPut, "/v1/operator/snapshot", q, r, header))
}

// Profile writes a profile of the responding agent to w. name is goroutine, heap or cpu; cpu takes the given number
// of seconds.
func (c *Client) Profile(ctx context.Context, name string, seconds int, w io.Writer) error {
	resp, err := c.do(ctx, http.MethodGet, "/v1/agent/pprof/"+url.PathEscape(name), url.Values{"seconds": {strconv.Itoa(seconds)}}, nil,
		nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(w, resp.Body)
	return err
}
