package kube

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

// loginKey returns the key of an image's registry in a docker config.
func loginKey(ref name.Reference) string {
	if registry := ref.Context().RegistryStr(); registry != name.DefaultRegistry {
		return registry
	}
	return authn.DefaultAuthKey
}

// dockerConfig returns a job's registry_secret in the form that Kubernetes reads.
func dockerConfig(image, secret string) (string, error) {
	if secret = strings.TrimSpace(secret); strings.HasPrefix(secret, "{") {
		return secret, nil
	}
	ref, err := name.ParseReference(image)
	if err != nil {
		return "", err
	}
	text, err := json.Marshal(object{"auths": object{loginKey(ref): object{"auth": base64.StdEncoding.EncodeToString([]byte(secret))}}})
	return string(text), err
}

// readImageConfig requests an image's settings from its registry, with the login in a docker config, or else with the user's own.
func readImageConfig(ctx context.Context, image, arch, login string) (v1.Config, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ref, err := name.ParseReference(image)
	if err != nil {
		return v1.Config{}, err
	}
	auth := remote.WithAuthFromKeychain(authn.DefaultKeychain)
	if login != "" {
		var file struct{ Auths map[string]authn.AuthConfig }
		if json.Unmarshal([]byte(login), &file) != nil { // the error may quote the secret
			return v1.Config{}, errors.New("the registry's secret is not the JSON of a docker config")
		}
		auth = remote.WithAuth(authn.FromConfig(file.Auths[loginKey(ref)]))
	}
	found, err := remote.Image(ref, auth, remote.WithContext(ctx), remote.WithPlatform(v1.Platform{OS: "linux", Architecture: arch}))
	if err != nil {
		return v1.Config{}, err
	}
	file, err := found.ConfigFile()
	if err != nil {
		return v1.Config{}, fmt.Errorf("read its config: %w", err)
	}
	return file.Config, nil
}
