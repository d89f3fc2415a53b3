package agent

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/agent/signin"
	"github.com/sheaf-run/agent/sheaf"
)

// Lifetimes of the tokens of a sign-in. Such a token stays valid if its user is removed at the provider.
const (
	defaultSignInTTL = 8 * time.Hour
	maxSignInTTL     = 30 * 24 * time.Hour
)

// OIDCConfig lets the users of an OpenID Connect provider sign in.
type OIDCConfig struct {
	Name             string     `hcl:"name,label"`
	Issuer           string     `hcl:"issuer"`
	CAFile           string     `hcl:"ca_file,optional"`            // trusted CAs, in PEM; default: the system's
	ClientID         string     `hcl:"client_id,optional"`          // for people, by device code
	ClientSecretFile string     `hcl:"client_secret_file,optional"` // if the provider requires one
	Scopes           []string   `hcl:"scopes,optional"`             // besides openid; email
	Audiences        []string   `hcl:"audiences,optional"`          // for programs with a JWT
	NameClaim        string     `hcl:"name_claim,optional"`         // email, or else sub
	TTL              string     `hcl:"ttl,optional"`                // 8h
	Global           bool       `hcl:"global,optional"`             // tokens are valid in all regions
	Rules            []OIDCRule `hcl:"rule,block"`
}

// OIDCRule grants policies to those whose claims match all its patterns.
type OIDCRule struct {
	Claims   map[string]string `hcl:"claims"`
	Policies []string          `hcl:"policies"`
}

// signInProviders returns the configured providers, checked. Only a server reads their files: other agents forward sign-ins.
func (c Config) signInProviders() (providers []*signin.Provider, err error) {
	if c.ACL == nil {
		return nil, nil
	}
	for i, o := range c.ACL.OIDC {
		conf, err := o.config()
		switch {
		case err != nil:
		case !c.ACL.Enabled:
			err = o.invalid("", "sign-in needs ACLs", "set enabled = true in the acl block")
		case slices.ContainsFunc(c.ACL.OIDC[:i], func(other OIDCConfig) bool { return other.Name == o.Name }):
			err = o.invalid("", "the name is used twice", "give each provider its own name")
		case !c.Server.Enabled:
			continue
		case o.Global && c.Federation == nil:
			err = o.invalid(".global", "global needs a federation", "remove global, or add a federation block")
		default:
			err = o.readFiles(&conf)
		}
		if err != nil {
			return nil, err
		}
		providers = append(providers, signin.New(conf))
	}
	return providers, nil
}

func (o OIDCConfig) invalid(field, problem, hint string) error {
	return sheaf.Invalid.Errorf("oidc %q: %s", o.Name, problem).WithField("acl.oidc" + field).WithHint(hint)
}

func (o OIDCConfig) config() (signin.Config, error) {
	conf := signin.Config{Name: o.Name, Issuer: o.Issuer, ClientID: o.ClientID, Scopes: o.Scopes, Audiences: o.Audiences,
		NameClaim: o.NameClaim, TTL: defaultSignInTTL, Global: o.Global}
	if o.Scopes == nil {
		conf.Scopes = []string{"email"}
	}
	if err := sheaf.CheckName("acl.oidc", o.Name); err != nil {
		return conf, err
	}
	if err := parseDurations("acl.oidc", time.Second, map[string]durationSetting{"ttl": {o.TTL, &conf.TTL}}); err != nil {
		return conf, err
	}
	switch {
	case !signin.IsSecureURL(o.Issuer):
		return conf, o.invalid(".issuer", fmt.Sprintf("issuer %q is no HTTPS URL", o.Issuer), "write it as in the claim iss, with https://")
	case o.ClientID == "" && len(o.Audiences) == 0:
		return conf, o.invalid("", "nobody can sign in", "set client_id for people, or audiences for programs")
	case o.ClientID == "" && (o.ClientSecretFile != "" || o.Scopes != nil):
		return conf, o.invalid(".client_id", "client_secret_file and scopes have no effect without client_id", "set it, or remove them")
	case slices.Contains(o.Audiences, ""):
		return conf, o.invalid(".audiences", "an audience is empty", "name this cluster, for example by its URL")
	case conf.TTL > maxSignInTTL:
		return conf, o.invalid(".ttl", fmt.Sprintf("ttl %q exceeds %gh", o.TTL, maxSignInTTL.Hours()), "set a shorter one")
	case len(o.Rules) == 0:
		return conf, o.invalid(".rule", "there is no rule", "add a rule block with claims and policies")
	}
	for i, r := range o.Rules {
		if len(r.Claims) == 0 || len(r.Policies) == 0 { // a public provider issues JWTs to anybody, for any audience
			return conf, o.invalid(".rule", fmt.Sprintf("rule %d needs claims and policies", i+1),
				`to admit every user of the provider, write claims = { sub = "*" }`)
		}
		for _, name := range r.Policies {
			if err := sheaf.CheckName("acl.oidc.rule.policies", name); err != nil {
				return conf, err
			}
		}
		conf.Rules = append(conf.Rules, signin.Rule(r))
	}
	return conf, nil
}

func (o OIDCConfig) readFiles(conf *signin.Config) error {
	if o.ClientSecretFile != "" {
		secret, err := readText(o.ClientSecretFile)
		if err != nil {
			return o.invalid(".client_secret_file", err.Error(), "name a file that holds only the secret")
		}
		conf.ClientSecret = strings.TrimSpace(string(secret))
	}
	if o.CAFile != "" {
		pem, err := readText(o.CAFile)
		if err != nil {
			return o.invalid(".ca_file", err.Error(), "name a file with certificates in PEM")
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(pem) {
			return o.invalid(".ca_file", o.CAFile+" has no certificate", "name a file with certificates in PEM")
		}
	}
	return nil
}
