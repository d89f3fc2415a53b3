package sheaf

import "time"

// MemberRole is what a token of `agent cluster token` admits.
type MemberRole string

// The roles of members.
const (
	MemberServer MemberRole = "server"
	MemberClient MemberRole = "client"
	MemberRegion MemberRole = "region" // another cluster, which joins the federation
)

// MaxClusterTokens is the maximum number of tokens that admit members.
const MaxClusterTokens = 1024

// Check returns an error for an unknown role.
func (r MemberRole) Check() error {
	if r != MemberServer && r != MemberClient && r != MemberRegion {
		return Invalid.Errorf("role %.32q is unknown", string(r)).WithField("role").WithHint("known: client, server, region")
	}
	return nil
}

// ClusterMember is a machine or a region that has joined with a token.
type ClusterMember struct {
	Name    string     `json:"name"`              // of its agent, or of the region
	Role    MemberRole `json:"role"`              // which its token has decided
	Address string     `json:"address,omitempty"` // of a server: the host and port of its API
	Joined  time.Time  `json:"joined"`            // time of joining
	Expires time.Time  `json:"expires"`           // of its certificate, as last reported
	Overdue bool       `json:"overdue"`           // its certificate should have been renewed by now
}

// ClusterToken describes a token that admits members. It does not contain the secret.
type ClusterToken struct {
	ID      string     `json:"id"`             // public; names it for revocation
	Role    MemberRole `json:"role"`           // of those who join with it
	Expires time.Time  `json:"expires"`        // nobody joins afterwards; members stay
	Uses    int        `json:"uses,omitempty"` // how many may join with it; 0: any number
	Used    int        `json:"used"`           // how many have joined with it
}
