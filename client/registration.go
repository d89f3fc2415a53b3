package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"

	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/statedb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// stateName is the state database in the data directory.
const stateName = "client.db"

// Settings of the state database.
const (
	nodeKey    = "node_id"
	clusterKey = "cluster_id"
	sessionKey = "session" // number of the last session
	adoptedKey = "adopted" // see Adopt
)

// Registration implements session.Handler.
func (h *handler) Registration() (*wire.RegisterRequest, error) {
	node, err := h.describe()
	if err != nil {
		return nil, err
	}
	adopted, err := h.client.state.Value(adoptedKey)
	if err != nil {
		return nil, fmt.Errorf("read whether the data directory was adopted: %w", err)
	}
	return &wire.RegisterRequest{
		NodeJson:    node,
		ClusterId:   h.client.Cluster(),
		LastSession: h.client.lastSession,
		Adopted:     adopted != "",
	}, nil
}

// describe encodes the node's description for the servers.
func (h *handler) describe() ([]byte, error) {
	c := h.client.cfg
	h.mu.Lock()
	drivers, attributes := h.drivers, maps.Clone(h.fingerprint.Attributes)
	maps.Copy(attributes, h.devices.Attributes())
	resources := h.fingerprint.Resources
	resources.Disk = h.disk
	h.mu.Unlock()
	n := sheaf.Node{
		ID: h.client.id, Name: c.Name, Region: c.Region, Datacenter: c.Datacenter, Class: c.Class, Address: c.Address,
		Status: sheaf.NodeReady, Eligible: true, Resources: resources, Attributes: attributes,
		Drivers: drivers, Transient: c.Transient.describe(),
	}
	n.Sources = h.client.nodeSources
	b, err := json.Marshal(n)
	if err != nil {
		return nil, fmt.Errorf("describe the node: %w", err)
	}
	return b, nil
}

// Registered records the cluster's ID and the session's number. A node never changes its cluster: its data
// belongs to runs of the old one. If the disk is full, it joins all the same, because it may have the only copies of results. It then
// takes no work until it has recorded the number.
func (h *handler) Registered(r *wire.RegisterResponse) error {
	c := h.client
	old, id := c.Cluster(), r.GetClusterId()
	if old != "" && old != id {
		return sheaf.Conflict.Errorf("the data directory %s belongs to cluster %s, and the servers are of cluster %s", c.dir, old, id).
			WithHint("use the servers of its cluster, or an empty data directory")
	}
	c.lastSession = r.GetSession()
	record := func() error { return c.recordSession(id, r.GetSession()) }
	if err := record(); uplink.IsNoSpace(err) && old != "" {
		h.RejectUntil(err, record)
	} else if err != nil {
		return err
	}
	if c.cfg.Joined != nil {
		c.cfg.Joined(id)
	}
	return nil
}

// recordSession stores the number of a session, unless it has stored a later one. After an error the marker is gone, so that the next
// start does not take the directory for an older copy.
func (c *Client) recordSession(cluster string, number uint64) error {
	c.recordMu.Lock()
	defer c.recordMu.Unlock()
	c.recordedSession = max(c.recordedSession, number)
	text := strconv.FormatUint(c.recordedSession, 10)
	err := c.state.SetValues(map[string]string{clusterKey: cluster, sessionKey: text, adoptedKey: ""})
	if err == nil {
		err = c.writeMarker(c.recordedSession)
	}
	if err != nil {
		_ = os.Remove(c.markerPath()) // it may be missing
		return fmt.Errorf("record the number of the session: %w", err)
	}
	return nil
}

// markerPath is the path of a file that repeats the number of the last session. Older agents do not record the number, but clear
// this directory when they start. So a missing file means that the recorded number is stale.
func (c *Client) markerPath() string { return filepath.Join(c.scratchDir(), sessionKey) }

func (c *Client) writeMarker(session uint64) error {
	return c.disk.WriteFile(c.markerPath(), []byte(strconv.FormatUint(session, 10)))
}

// loadLastSession reads the number of the last session. It stays 0 if the data directory has no current one.
func (c *Client) loadLastSession() error {
	number, err := c.state.Value(sessionKey)
	if err != nil {
		return fmt.Errorf("read the number of the last session: %w", err)
	}
	marker, _ := os.ReadFile(c.markerPath()) // it is missing after an older agent has run
	if number == "" || string(marker) != number {
		return nil
	}
	c.lastSession, err = strconv.ParseUint(number, 10, 64)
	if err != nil {
		return fmt.Errorf("read the number of the last session: %w", err)
	}
	return nil
}

// Adopt lets an older copy of a data directory replace the node that it was copied from, at the next start of
// its agent. The directory must not be in use. Adopt returns the node's ID.
func Adopt(dataDir string) (sheaf.NodeID, error) {
	return editState(dataDir, map[string]string{adoptedKey: "yes"})
}

// ForgetCluster is like [Adopt], and lets the node take its outputs to a cluster that was restored from a snapshot of its own.
func ForgetCluster(dataDir string) error {
	_, err := editState(dataDir, map[string]string{adoptedKey: "yes", clusterKey: ""})
	return err
}

func editState(dataDir string, values map[string]string) (sheaf.NodeID, error) {
	path := filepath.Join(dataDir, stateName)
	if _, err := os.Stat(path); err != nil {
		return "", sheaf.NotFound.Errorf("there is no client in data directory %q", filepath.Dir(dataDir)).WithCause(err).
			WithField("data-dir").WithHint("name the data_dir of the configuration")
	}
	corruption, file, err := statedb.Open(path)
	if err != nil {
		return "", errors.Join(corruption, err)
	}
	if corruption != nil { // and the node's ID is lost with it
		return "", errors.Join(corruption, file.Close())
	}
	id, err := file.Value(nodeKey)
	if err == nil {
		err = file.SetValues(values)
	}
	return sheaf.NodeID(id), errors.Join(err, file.Close())
}
