package page

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

const signInConfig = `
acl {
  enabled = true
  oidc "company" {
    issuer             = %[1]q
    client_id          = "sheaf"
    client_secret_file = %[2]q
    scopes             = ["email", "groups"]
    rule {
      claims   = { groups = "lab", email = "*@example.com" }
      policies = ["lab"]
    }
  }
  oidc "ci" {
    issuer    = %[1]q
    audiences = ["urn:sheaf"]
    rule {
      claims   = { client_id = "ci" }
      policies = ["lab"]
    }
  }
  oidc "brief" {
    issuer    = %[1]q
    audiences = ["urn:sheaf"]
    ttl       = "1s"
    rule {
      claims   = { sub = "*" }
      policies = ["lab"]
    }
    rule {
      claims   = { sub = "other" }
      policies = ["missing"]
    }
  }
}
`

// TestSignIn signs in at a real provider, through an agent that forwards the requests. sign_in.mjs has the steps with device codes.
func TestSignIn(t *testing.T) {
	t.Parallel()
	jobtest.NeedBrowser(t)
	dir, port := t.TempDir(), harness.FreePort(t)
	issuer := fmt.Sprint("http://127.0.0.1:", port)
	cmd := exec.Command("node", "provider.mjs")
	cmd.Env = append(os.Environ(), fmt.Sprint("PORT=", port))
	provider := harness.StartDaemon(t, cmd)
	write(t, dir+"/secret", "a secret+/\n")
	c := harness.NewCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, ClientSettings: jobtest.ExecOnly, ACL: true})
	server := c.Servers[0]
	server.Body = harness.ServerBlock("bootstrap_expect = 1") + fmt.Sprintf(signInConfig, issuer, dir+"/secret")
	c.Start()
	write(t, dir+"/lab.hcl", "namespace \"lab\" {\n policy = \"write\"\n}\n")
	server.MustRun("namespace", "apply", "lab")
	server.MustRun("acl", "policy", "apply", "lab", dir+"/lab.hcl")
	harness.WaitFor(t, "the provider listens", func() bool { return strings.Contains(provider.Log(), "listening") })

	user := harness.Command{Env: append(c.Clients[0].Env(), "SHEAF_TOKEN=", "XDG_CONFIG_HOME="+dir)}
	login := func(jwt string, flags ...string) harness.Result {
		return harness.Command{Env: user.Env, Stdin: jwt}.Run(append([]string{"login", "-jwt", "-", "-provider", "ci"}, flags...)...)
	}
	wantError := func(r harness.Result, message string) {
		t.Helper()
		if r.Code == 0 || r.Stdout != "" || !strings.Contains(r.Stderr, message) {
			t.Errorf("%v: got code %d, %q and %q, want an error with %q", r.Args, r.Code, r.Stdout, r.Stderr, message)
		}
	}

	jwt, shortLived := requestJWT(t, issuer, "ci", "urn:sheaf", 600), requestJWT(t, issuer, "ci", "urn:sheaf", 1)
	var token api.NewToken
	if r := login(jwt, "-json"); json.Unmarshal([]byte(r.Stdout), &token) != nil || token.Name != "ci:ci" ||
		token.Expires.Sub(token.Created).Round(time.Hour) != 8*time.Hour {
		t.Fatalf("got %s%s, want a token of ci:ci for 8 hours", r.Stdout, r.Stderr)
	}
	user.MustRun(t, "job", "run", "-token", token.Secret, "-namespace", "lab", "-exec", "-name", "j", "--", "true")
	if got := server.MustRun("usage", "-by", "submitter", "-q"); got != "ci:ci\n" {
		t.Errorf("got submitters %q, want ci:ci", got)
	}
	wantError(user.Run("job", "list", "-token", token.Secret, "-namespace", "default"), "lacks read-jobs")
	wantError(user.Run("job", "list", "-namespace", "lab"), "agent login") // -json has saved nothing
	wantError(login(requestJWT(t, issuer, "ci", "urn:elsewhere", 600)), `another audience: "urn:elsewhere"`)
	other := requestJWT(t, issuer, "other", "urn:sheaf", 600)
	wantError(login(other), `no rule grants a policy to "ci:other"`)
	wantError(login(other, "-provider", "brief"), `policy "missing", which does not exist`)
	wantError(login(jwt[:strings.LastIndex(jwt, ".")]+other[strings.LastIndex(other, "."):]), "cannot verify the JWT")
	wantError(login(jwt, "-provider", "company"), "one of: ci, brief")
	if _, err := login(jwt, "-provider", "brief").Output(); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "the JWT has expired", func() bool { return strings.Contains(login(shortLived, "-q").Stderr, "the JWT expired at") })
	harness.WaitFor(t, "the saved token has expired", func() bool {
		return strings.Contains(user.Run("job", "list", "-namespace", "lab").Stderr, "the token expired at")
	})

	// It replaces the expired token, and rotates the key.
	jobtest.Browse(t, "sign_in.mjs", append(slices.Clone(user.Env), "PAGE="+c.Clients[0].Address, "ISSUER="+issuer, "TOKEN=")...)
	if _, err := login(requestJWT(t, issuer, "ci", "urn:sheaf", 600), "-q").Output(); err != nil {
		t.Errorf("with the new key: %v", err)
	}
	wantError(login(jwt), "cannot verify the JWT")

	audit := read(t, server.DataDir, "audit", "audit.log")
	if strings.Contains(audit, jwt) || strings.Contains(audit, token.Secret) || !strings.Contains(audit, token.Accessor) ||
		!strings.Contains(audit, "ci:other") {
		t.Errorf("got this audit log, want the new token and the rejected name, and no secrets:\n%s", audit)
	}
	write(t, filepath.Join(dir, "sheaf", "token"), c.Token)
	wantError(login(jwt), "not from `agent login`")
	provider.Kill()
	wantError(user.Run("login", "-q"), `cannot use provider "company"`)
}

// requestJWT returns a JWT that the provider issues to a program.
func requestJWT(t *testing.T, issuer, client, audience string, ttlSeconds int) string {
	t.Helper()
	form := url.Values{"grant_type": {"client_credentials"}, "resource": {audience}}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, issuer+"/token", strings.NewReader(form.Encode()))
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth(client, url.QueryEscape("a secret+/"))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("X-TTL", fmt.Sprint(ttlSeconds))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var reply map[string]any
	err = json.NewDecoder(resp.Body).Decode(&reply)
	jwt, ok := reply["access_token"].(string)
	if !ok {
		t.Fatalf("got %v (%v), want a JWT", reply, err)
	}
	return jwt
}
