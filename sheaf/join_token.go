package sheaf

import "time"

const (
	// MaxJoinTokens is the maximum number of join tokens of a region. One token serves any number of clients.
	MaxJoinTokens = 4096
	// MaxJoinNamespaces is the maximum number of namespaces of a join token. Each of its nodes repeats them.
	MaxJoinNamespaces = 64
	// MaxPoolNameLen leaves space for the suffix in the names of a pool's nodes.
	MaxPoolNameLen = MaxNameLen - 9
)

// JoinToken describes a token with which transient clients join a pool. It does not contain the secret.
type JoinToken struct {
	ID         string    `json:"id"`         // public; names it for revocation
	Pool       string    `json:"pool"`       // that its clients join
	Namespaces []string  `json:"namespaces"` // whose runs its clients execute
	Created    time.Time `json:"created"`    // time of creation
	Expires    time.Time `json:"expires"`    // no client joins afterwards; those that have joined stay
	Nodes      int       `json:"nodes"`      // ready nodes that have joined with it
}

// CheckPoolName returns an error if name is not valid for a pool.
func CheckPoolName(name string) error {
	if len(name) > MaxPoolNameLen {
		return Invalid.Errorf("pool name %.24q… has %d bytes", name, len(name)).WithField("pool").WithLimitf("%d bytes", MaxPoolNameLen).
			WithHint("choose a shorter name")
	}
	return CheckName("pool", name)
}
