package agent

import (
	"strings"
	"testing"
)

func TestOIDCConfigErrors(t *testing.T) {
	for want, change := range map[string]func(*ACLConfig, *OIDCConfig){
		"needs ACLs":         func(a *ACLConfig, _ *OIDCConfig) { a.Enabled = false },
		"used twice":         func(a *ACLConfig, o *OIDCConfig) { a.OIDC = append(a.OIDC, *o) },
		"no HTTPS URL":       func(_ *ACLConfig, o *OIDCConfig) { o.Issuer = "http://id.example.com" },
		"nobody can sign in": func(_ *ACLConfig, o *OIDCConfig) { o.Audiences = nil },
		"have no effect":     func(_ *ACLConfig, o *OIDCConfig) { o.Scopes = []string{"groups"} },
		"exceeds 720h":       func(_ *ACLConfig, o *OIDCConfig) { o.TTL = "721h" },
		"needs a federation": func(_ *ACLConfig, o *OIDCConfig) { o.Global = true },
		"there is no rule":   func(_ *ACLConfig, o *OIDCConfig) { o.Rules = nil },
		"needs claims":       func(_ *ACLConfig, o *OIDCConfig) { o.Rules[0].Claims = nil },
		"has no certificate": func(_ *ACLConfig, o *OIDCConfig) { o.CAFile = "oidc_config.go" },
	} {
		acl := &ACLConfig{Enabled: true, OIDC: []OIDCConfig{{Name: "p", Issuer: "https://id.example.com", Audiences: []string{"sheaf"},
			Rules: []OIDCRule{{Claims: map[string]string{"sub": "*"}, Policies: []string{"read"}}}}}}
		change(acl, &acl.OIDC[0])
		_, err := (Config{ACL: acl, Server: &ServerConfig{Enabled: true}}).Finalize()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want one with %q", err, want)
		}
	}
}
