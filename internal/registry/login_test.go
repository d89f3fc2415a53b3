package registry

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestCredentials(t *testing.T) {
	const projects = `{"auths":{"r.example":{"username":"any","password":"x"},"r.example/alpha":{"username":"alpha","password":"a"},
		"r.example/alpha/deep":{"username":"deep","password":"d"}}}`
	for _, c := range []struct{ text, domain, user, password string }{
		{"", "r.example", "", ""},
		{" ann:pass:word\n", "r.example", "ann", "pass:word"},
		{`{"auths":{"https://R.example/v2/":{"auth":"YW5uOnBhc3M="}}}`, "r.example", "ann", "pass"},
		{`{"auths":{"https://index.docker.io/v1/":{"username":"ann","password":"pass"}}}`, "docker.io", "ann", "pass"},
		{`{"auths":{"r.example:5000":{"identitytoken":"tok"},"r.example":{"auth":"YW5uOnBhc3M="}},"credsStore":"x"}`, "r.example:5000", "",
			"tok"},
		{`{"auths":{"docker.io":{"username":"ann","password":"pass"}}}`, "index.docker.io/library/alpine", "ann", "pass"},
		{`{"auths":{"r.example":{"auth":"dTpw"},"other.example":{"auth":"dG9rZW4="}}}`, "r.example/a", "u", "p"},
		{projects, "r.example/alpha/tools", "alpha", "a"},
		{projects, "r.example/alpha/deep/tools", "deep", "d"},
		{projects, "r.example/alphabet/tools", "any", "x"},
	} {
		got, err := ParseSecret([]byte(c.text), c.domain)
		if err != nil || got != (Login{c.user, c.password}) {
			t.Errorf("%q for %s: got %+v, %v, want %s:%s", c.text, c.domain, got, err, c.user, c.password)
		}
	}
	for _, data := range []string{"hunter2hunter2", ":hunter2", `{"auths":{"other":{"auth":"aHVudGVyMg=="}}}`, `{"auths": hunter2`,
		`{"auths":{"r.example":{"auth":"hunter2!"}}}`, `{"auths":{"r.example":{"auth":"aHVudGVyMg=="}}}`} {
		_, err := ParseSecret([]byte(data), "r.example")
		if sheaf.ClassOf(err) != sheaf.Invalid || strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), "aHVud") {
			t.Errorf("%q: got %v, want class invalid without the secret", data, err)
		}
	}
}

// TestCredsStoreOfUser: a store such as ecr-login knows registries that the file does not list. A shared node does not ask it.
func TestCredsStoreOfUser(t *testing.T) {
	dir := t.TempDir()
	helper := "#!/bin/sh\necho '{\"Username\": \"AWS\", \"Secret\": \"token\"}'"
	for name, content := range map[string]string{helperPrefix + "mock": helper, "config.json": `{"credsStore": "mock"}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir)
	t.Setenv("DOCKER_CONFIG", dir)
	for isUser, want := range map[bool]Login{true: {"AWS", "token"}, false: {}} {
		keys, err := NewKeychain("r.example", nil, UserFile("r.example"))
		if err != nil {
			t.Fatal(err)
		}
		keys.IsUser = isUser
		if got, err := keys.Lookup(t.Context(), "r.example"); got != want || err != nil {
			t.Errorf("a user's node = %v: got %v, %v, want %v", isUser, got, err, want)
		}
	}
}
