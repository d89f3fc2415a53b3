package kube

import (
	"fmt"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
)

// TestFindLogin: a key of a docker config may be a URL, a short name or a path. Other repositories are read without a login.
func TestFindLogin(t *testing.T) {
	for _, c := range []struct {
		key, image string
		isUsed     bool
	}{
		{"registry.test", "registry.test/team/app", true},
		{"https://registry.test", "registry.test/team/app:1", true},
		{"https://registry.test:5000/v2/", "registry.test:5000/app", true},
		{authn.DefaultAuthKey, "alpine", true},
		{"docker.io", "team/app", true},
		{"registry.test/team", "registry.test/team/app", true},
		{"registry.test/team", "registry.test/teammate/app", false},
		{"https://registry.test", "registry.test:5000/app", false},
	} {
		ref, err := name.ParseReference(c.image)
		if err != nil {
			t.Fatal(err)
		}
		auth, err := findLogin(t.Context(), ref.Context().Name(), fmt.Sprintf(`{"auths":{%q:{"auth":"dTpw"}}}`, c.key))
		if err != nil {
			t.Fatal(err)
		}
		var want authn.AuthConfig
		if c.isUsed {
			want = authn.AuthConfig{Username: "u", Password: "p"}
		}
		if got, err := auth.Authorization(); err != nil || *got != want {
			t.Errorf("%s with the key %s: got %+v, %v, want %+v", c.image, c.key, got, err, want)
		}
	}
}
