package containerd

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// credentials are the user and password for a registry; the zero value is anonymous.
type credentials struct{ user, password string }

// dockerConfig is the part of a docker config.json with the credentials.
type dockerConfig struct {
	Auths map[string]struct {
		Auth          string `json:"auth"` // base64 of user:password
		Username      string `json:"username"`
		Password      string `json:"password"`
		IdentityToken string `json:"identitytoken"`
	} `json:"auths"`
	CredHelpers map[string]string `json:"credHelpers"` // by registry
	CredsStore  string            `json:"credsStore"`
}

// errCredentials describes an error in credentials without quoting them.
func errCredentials(msg string) error {
	return sheaf.Invalid.New(msg).WithField("config." + sheaf.RegistrySecret).
		WithHint("store user:password, or the JSON of a docker config that has the registry")
}

// parseCredentials returns the credentials in a secret for the registry of a domain.
func parseCredentials(secret []byte, domain string) (credentials, error) {
	s := strings.TrimSpace(string(secret))
	if s == "" {
		return credentials{}, nil
	}
	if !strings.HasPrefix(s, "{") {
		return userPassword(s)
	}
	var conf dockerConfig
	if json.Unmarshal([]byte(s), &conf) != nil { // the error may quote the secret
		return credentials{}, errCredentials("the registry's secret is not the JSON of a docker config")
	}
	found, err := conf.inlineCredentials(domain)
	if err != nil {
		return credentials{}, errCredentials("the registry's secret " + err.Error())
	}
	if found != (credentials{}) {
		return found, nil
	}
	if helper := cmp.Or(conf.helper(domain), conf.CredsStore); helper != "" {
		return credentials{}, sheaf.Invalid.Errorf("the registry's secret leaves %s to the credential helper %q, which a job cannot run",
			domain, helperPrefix+helper).WithField("config." + sheaf.RegistrySecret).
			WithHint("store user:password, or remove " + sheaf.RegistrySecret + " and set client.containerd.docker_config on the nodes")
	}
	return credentials{}, errCredentials("the registry's secret has no credentials for " + domain)
}

// inlineCredentials returns the credentials that the config itself has for a registry. Its errors do not quote them.
func (c *dockerConfig) inlineCredentials(domain string) (credentials, error) {
	for _, name := range slices.Sorted(maps.Keys(c.Auths)) {
		if registryDomain(name) != registryDomain(domain) {
			continue
		}
		switch a := c.Auths[name]; {
		case a.IdentityToken != "":
			return credentials{password: a.IdentityToken}, nil // without a user it is a refresh token
		case a.Auth != "":
			b, err := base64.StdEncoding.DecodeString(a.Auth)
			if err != nil {
				return credentials{}, errors.New("has an auth that is not base64")
			}
			found, err := userPassword(strings.TrimRight(string(b), "\x00"))
			if err != nil {
				return credentials{}, errors.New("has an auth that is not user:password")
			}
			return found, nil
		case a.Username != "":
			return credentials{a.Username, a.Password}, nil
		}
	}
	return credentials{}, nil
}

// helper returns the name of the credential helper for a registry, or "". credsStore counts only for the registries in
// auths, where `docker login` lists them: jobs choose the registry, and a helper may answer for any.
func (c *dockerConfig) helper(domain string) string {
	for _, name := range slices.Sorted(maps.Keys(c.CredHelpers)) {
		if registryDomain(name) == registryDomain(domain) {
			return c.CredHelpers[name]
		}
	}
	for name := range c.Auths {
		if registryDomain(name) == registryDomain(domain) {
			return c.CredsStore
		}
	}
	return ""
}

func userPassword(s string) (credentials, error) {
	user, password, ok := strings.Cut(s, ":")
	if !ok || user == "" {
		return credentials{}, errCredentials("the registry's secret is not user:password")
	}
	return credentials{user, password}, nil
}

// registryDomain returns the domain in a key of a docker config. The key may be a URL, and Docker Hub has several
// names.
func registryDomain(key string) string {
	if _, rest, ok := strings.Cut(key, "://"); ok {
		key = rest
	}
	key, _, _ = strings.Cut(key, "/")
	switch key {
	case "index.docker.io", "registry-1.docker.io":
		return "docker.io"
	}
	return strings.ToLower(key)
}
