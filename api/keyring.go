package api

import (
	"context"
	"net/http"
)

// Keyring lists the gossip keys of the region's agents. It identifies keys by ID; agents never reveal the keys.
type Keyring struct {
	Members  int              `json:"members"`          // agents that were queried
	Answered int              `json:"answered"`         // agents that responded
	Keys     []GossipKey      `json:"keys"`             // that any agent has
	Failed   []KeyringFailure `json:"failed,omitempty"` // agents that returned an error or nothing
}

// GossipKey is one gossip key and its use in the region.
type GossipKey struct {
	ID        string `json:"id"`        // identifies the key without revealing it
	Installed int    `json:"installed"` // number of agents that have it
	Primary   int    `json:"primary"`   // number of agents that encrypt with it
}

// KeyringFailure is an agent that failed to respond or to make the change.
type KeyringFailure struct {
	Member string `json:"member"` // name of the agent
	Error  string `json:"error"`  // why it failed
}

// The steps of a key rotation, in order.
const (
	KeyInstall = "install" // agents accept messages encrypted with it
	KeyUse     = "use"     // agents encrypt with it
	KeyRemove  = "remove"  // agents forget it
)

// KeyringChange is one step of a rotation, on all agents.
type KeyringChange struct {
	Operation string `json:"operation" enum:"install,use,remove"` // what to do with the key
	Key       string `json:"key" maxLength:"64"`                  // base64; the ID is enough for use and remove
}

// Keyring returns the gossip keys of all agents of the region.
func (c *Client) Keyring(ctx context.Context) (Keyring, error) {
	return get[Keyring](ctx, c, "/v1/operator/keyring")
}

// ChangeKeyring changes the gossip keys of all agents of the region. The reply lists the agents that failed; repeating
// the change is safe.
func (c *Client) ChangeKeyring(ctx context.Context, change KeyringChange) (Keyring, error) {
	return call[Keyring](ctx, c, http.MethodPost, "/v1/operator/keyring", nil, change)
}
