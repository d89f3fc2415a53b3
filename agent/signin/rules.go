package signin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Rule grants policies to those whose claims match all its patterns. In a pattern, * matches any string.
type Rule struct {
	Claims   map[string]string
	Policies []string
}

// Identity is a person or program that has signed in.
type Identity struct {
	Name     string // begins with that of the provider, so that none can name the users of another
	Policies []string
	// UnconfirmedEmail means that a rule has matched an address of which the provider does not say whether it was verified.
	UnconfirmedEmail bool
}

// claims has the values of each claim: one, or the items of a list. The names of nested claims are joined by dots.
type claims map[string][]string

// UnmarshalJSON implements json.Unmarshaler.
func (c claims) UnmarshalJSON(data []byte) error {
	var object map[string]any
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	if err := d.Decode(&object); err != nil {
		return err
	}
	for name, value := range object {
		c.add(name, value)
	}
	return nil
}

func (c claims) add(name string, value any) {
	switch value := value.(type) {
	case nil:
	case []any:
		for _, item := range value {
			c.add(name, item)
		}
	case map[string]any:
		for key, item := range value {
			c.add(name+"."+key, item)
		}
	default:
		c[name] = append(c[name], fmt.Sprint(value))
	}
}

func (c claims) first(name string) string { return cmp.Or(c[name]...) }

// dropUnverifiedEmail drops an address that the provider marks as not verified: anybody can enter one.
func (c claims) dropUnverifiedEmail() {
	if c["email_verified"] != nil && !strings.EqualFold(c.first("email_verified"), "true") {
		c["email"] = nil
	}
}

// hasUnconfirmedEmail reports whether there is an address, and no claim says whether it was verified.
func (c claims) hasUnconfirmedEmail() bool { return c["email"] != nil && c["email_verified"] == nil }

func (r Rule) usesEmail() bool {
	_, uses := r.Claims["email"]
	return uses
}

func (p *Provider) authorizesByEmail() bool { return slices.ContainsFunc(p.Rules, Rule.usesEmail) }

func (r Rule) matches(c claims) bool {
	for name, pattern := range r.Claims {
		expr, err := regexp.Compile(`^` + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, `.*`) + `$`)
		if err != nil || !slices.ContainsFunc(c[name], expr.MatchString) {
			return false
		}
	}
	return len(r.Claims) > 0
}

// missingClaims returns the claims that the rules or the name need, and that c does not have.
func (p *Provider) missingClaims(c claims) []string {
	names := []string{cmp.Or(p.NameClaim, "email")}
	for _, r := range p.Rules {
		for name := range r.Claims {
			names = append(names, name)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { _, ok := c[name]; return ok })
}

// identify applies the rules to verified claims. If none matches, the error comes with the name, for the audit log.
func (p *Provider) identify(c claims) (Identity, error) {
	c.dropUnverifiedEmail()
	name := cmp.Or(c.first("email"), c.first("sub"))
	if p.NameClaim != "" {
		name = c.first(p.NameClaim)
	}
	if name == "" {
		return Identity{}, sheaf.Denied.Errorf("provider %q has sent no claim %q", p.Name, cmp.Or(p.NameClaim, "sub")).
			WithHint("an administrator must correct name_claim or scopes in the servers' configuration")
	}
	id := Identity{Name: p.Name + ":" + name}
	compared := claims{}
	for _, r := range p.Rules {
		if r.matches(c) {
			id.Policies = append(id.Policies, r.Policies...)
			if r.usesEmail() && c.hasUnconfirmedEmail() {
				id.UnconfirmedEmail = true
			}
		}
		for name := range r.Claims {
			compared[name] = c[name]
		}
	}
	if len(id.Policies) == 0 {
		values, _ := json.Marshal(compared) // strings always encode
		return id, sheaf.Denied.Errorf("no rule grants a policy to %q, whose claims are %s", id.Name, values).
			WithHint("an administrator can add a rule to acl.oidc in the servers' configuration")
	}
	slices.Sort(id.Policies)
	id.Policies = slices.Compact(id.Policies)
	return id, nil
}
