package sheaf

import "time"

// DefaultNamespace always exists.
const DefaultNamespace = "default"

// AnonymousPolicy is the name of the policy that applies to callers without a token.
const AnonymousPolicy = "anonymous"

// Namespace separates jobs, so that access to them can be granted separately.
type Namespace struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
	Modified    uint64 `json:"modified,omitempty"` // index of the last change
	// Closed means that the authoritative region has deleted the namespace, and this region still has runs or secrets in it. It
	// takes no new jobs.
	Closed bool `json:"closed,omitempty"`
}

// Policy is a named list of permissions.
type Policy struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
	Rules       string `json:"rules,omitempty"` // HCL; omitted in lists
	Modified    uint64 `json:"modified,omitempty"`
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
	Accessor string     `json:"accessor"`
	Name     string     `json:"name,omitempty"`
	Type     TokenType  `json:"type"`
	Policies []string   `json:"policies,omitempty"`
	Global   bool       `json:"global,omitempty"` // valid in every region of the federation, not only in its own
	Created  time.Time  `json:"created"`
	Expires  *time.Time `json:"expires,omitempty"` // nil: never
}
