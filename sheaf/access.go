package sheaf

import "time"

// DefaultNamespace always exists.
const DefaultNamespace = "default"

// AnonymousPolicy is the name of the policy that applies to callers without a token.
const AnonymousPolicy = "anonymous"

// Namespace separates jobs, so that access to them can be granted separately.
type Namespace struct {
	Name        string `json:"name"`                  // unique in the cluster
	Description string `json:"description,omitempty"` // for people
	Modified    uint64 `json:"modified,omitempty"`    // index of the last change
	// Closed means that the authoritative region has deleted the namespace, and this region still has runs or secrets in it. It
	// takes no new jobs.
	Closed bool `json:"closed,omitempty"`
}

// Policy is a named list of permissions.
type Policy struct {
	Name        string `json:"name"`                  // by which tokens refer to it
	Description string `json:"description,omitempty"` // for people
	Rules       string `json:"rules,omitempty"`       // HCL; omitted in lists
	Modified    uint64 `json:"modified,omitempty"`    // index of the last change
}

// TokenType is the scope of a token.
type TokenType string

// The types of tokens.
const (
	TokenClient     TokenType = "client"     // the permissions of its policies
	TokenManagement TokenType = "management" // every permission, including policies and tokens
)

// Token is a token without its secret. The accessor identifies it and grants nothing.
type Token struct {
	Accessor string     `json:"accessor"`           // public ID
	Name     string     `json:"name,omitempty"`     // for people
	Type     TokenType  `json:"type"`               // a management token may do everything
	Policies []string   `json:"policies,omitempty"` // names of its policies
	Global   bool       `json:"global,omitempty"`   // valid in every region of the federation, not only in its own
	Created  time.Time  `json:"created"`            // time of creation
	Expires  *time.Time `json:"expires,omitempty"`  // nil: never
}
