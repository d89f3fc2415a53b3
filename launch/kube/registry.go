package kube

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"syscall"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/sheaf-run/agent/internal/registry"
)

// loginKey returns the key of an image's registry in a docker config.
func loginKey(ref name.Reference) string {
	if registry := ref.Context().RegistryStr(); registry != name.DefaultRegistry {
		return registry
	}
	return authn.DefaultAuthKey
}

// isSameRepository reports whether two names of images differ at most in their tags and digests.
func isSameRepository(a, b string) bool {
	first, errA := name.ParseReference(a)
	second, errB := name.ParseReference(b)
	return errA == nil && errB == nil && first.Context().Name() == second.Context().Name()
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
	auth, err := findLogin(ctx, ref.Context().Name(), login)
	if err != nil {
		return v1.Config{}, err
	}
	transport := remote.DefaultTransport.(*http.Transport).Clone()
	defer transport.CloseIdleConnections()
	transport.DialContext = (&net.Dialer{Control: func(_, address string, _ syscall.RawConn) error {
		return registry.CheckAddress(address)
	}}).DialContext
	found, err := remote.Image(ref, remote.WithAuth(auth), remote.WithTransport(transport), remote.WithContext(ctx),
		remote.WithPlatform(v1.Platform{OS: "linux", Architecture: arch}))
	if err != nil {
		return v1.Config{}, err
	}
	file, err := found.ConfigFile()
	if err != nil {
		return v1.Config{}, fmt.Errorf("read its config: %w", err)
	}
	return file.Config, nil
}

// findLogin is anonymous if a docker config lacks the repository: the image may be public.
func findLogin(ctx context.Context, repository, dockerConfig string) (authn.Authenticator, error) {
	var login registry.Login
	if dockerConfig != "" {
		config, err := registry.ParseConfig([]byte(dockerConfig))
		if err != nil {
			return nil, fmt.Errorf("the registry's secret %w", err)
		}
		login = config.Login(repository)
	} else {
		keys, err := registry.NewKeychain(repository, nil, registry.UserFile(repository))
		if err != nil {
			return nil, err
		}
		keys.IsUser = true
		if login, err = keys.Lookup(ctx, registry.Host(repository)); err != nil {
			return nil, err
		}
	}
	if login.User == "" {
		return authn.FromConfig(authn.AuthConfig{IdentityToken: login.Password}), nil
	}
	return &authn.Basic{Username: login.User, Password: login.Password}, nil
}
