// Package registry finds the login for an image's repository, and guards the connections to registries. No error quotes a login.
//
// A repository is written in full, as in docker.io/library/alpine.
package registry

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/docker/cli/cli/config/configfile"

	"github.com/docker/cli/cli/config/types"

	"github.com/sheaf-run/agent/sheaf"
)

// Login is a user and a password. Without a user, the password is a refresh token. The zero value is anonymous.
type Login struct{ User, Password string }

// Config is the content of a docker config.json, or of Podman's auth.json.
type Config struct{ file configfile.ConfigFile }

// ParseConfig parses a docker config.
func ParseConfig(data []byte) (*Config, error) {
	c := new(Config)
	if len(data) > 0 && json.Unmarshal(data, &c.file) != nil { // the error may quote a password
		return nil, errors.New("is not the JSON of a docker config")
	}
	for key, auth := range c.file.AuthConfigs { // one by one: an invalid entry must not hide those of other registries
		var one configfile.ConfigFile
		entry, _ := json.Marshal(configfile.ConfigFile{AuthConfigs: map[string]types.AuthConfig{key: auth}}) // it was decoded
		if one.LoadFromReader(bytes.NewReader(entry)) == nil {
			c.file.AuthConfigs[key] = one.AuthConfigs[key]
		}
	}
	return c, nil
}

// Login returns the login that the config itself has for a repository. Of several keys, the one with the longest path wins.
func (c *Config) Login(repository string) (found Login) {
	host, path := splitKey(repository)
	longest := -1
	for _, key := range slices.Sorted(maps.Keys(c.file.AuthConfigs)) {
		keyHost, keyPath := splitKey(key)
		if keyHost != host || len(keyPath) <= longest || keyPath != "" && !strings.HasPrefix(path+"/", keyPath+"/") {
			continue
		}
		switch auth := c.file.AuthConfigs[key]; {
		case auth.IdentityToken != "":
			found, longest = Login{Password: auth.IdentityToken}, len(keyPath)
		case auth.Username != "":
			found, longest = Login{auth.Username, auth.Password}, len(keyPath)
		}
	}
	return found
}

// helper returns the name of the credential helper for a registry, or "". credsStore counts only for the registries in
// auths, where `docker login` lists them: jobs choose the registry, and a helper may answer for any.
func (c *Config) helper(host string) string {
	for _, key := range slices.Sorted(maps.Keys(c.file.CredentialHelpers)) {
		if Host(key) == Host(host) {
			return c.file.CredentialHelpers[key]
		}
	}
	for key := range c.file.AuthConfigs {
		if Host(key) == Host(host) {
			return c.file.CredentialsStore
		}
	}
	return ""
}

// ParseSecret returns the login in a job's registry_secret, which is user:password or a docker config. It may be empty.
func ParseSecret(secret []byte, repository string) (Login, error) {
	invalid := func(problem string) (Login, error) {
		return Login{}, sheaf.Invalid.New("the registry's secret " + problem).WithField("config." + sheaf.RegistrySecret).
			WithHint("store user:password, or the JSON of a docker config that has the registry")
	}
	text := strings.TrimSpace(string(secret))
	if !strings.HasPrefix(text, "{") {
		user, password, ok := strings.Cut(text, ":")
		if text != "" && (!ok || user == "") {
			return invalid("is not user:password")
		}
		return Login{user, password}, nil
	}
	config, err := ParseConfig([]byte(text))
	if err != nil {
		return invalid(err.Error())
	}
	if found := config.Login(repository); found != (Login{}) {
		return found, nil
	}
	if helper := cmp.Or(config.helper(repository), config.file.CredentialsStore); helper != "" {
		return Login{}, sheaf.Invalid.Errorf("the registry's secret leaves %s to the credential helper %q, which a job cannot run",
			Host(repository), helperPrefix+helper).WithField("config." + sheaf.RegistrySecret).
			WithHint("store user:password, or remove " + sheaf.RegistrySecret + " and set client.containerd.docker_config on the nodes")
	}
	return invalid("has no credentials for " + Host(repository))
}

// Host returns the registry of a repository, or of a key in a docker config. Docker Hub has several names.
func Host(key string) string {
	host, _ := splitKey(key)
	return host
}

// splitKey ignores the path of a URL, and the version of the API, as Podman does.
func splitKey(key string) (host, path string) {
	_, rest, isURL := strings.Cut(key, "://")
	if isURL {
		key = rest
	}
	host, path, _ = strings.Cut(strings.TrimSuffix(key, "/"), "/")
	if isURL || path == "v1" || path == "v2" {
		path = ""
	}
	if host = strings.ToLower(host); host == "index.docker.io" || host == "registry-1.docker.io" {
		host = dockerHub
	}
	return host, path
}
