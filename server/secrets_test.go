package server_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/seal"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

// withKeys configures the keys that *text lists at the time of each use.
func withKeys(content *string) func(*server.Config) {
	return func(c *server.Config) {
		c.Keys = func() (*seal.Keys, error) { return seal.Parse([]byte(*content)) }
	}
}

func withSecret(name string) func(*sheaf.Job) {
	return func(j *sheaf.Job) { j.Task.Secrets = []sheaf.TaskSecret{{Name: name, Env: "TOKEN"}} }
}

// TestSecretsReachOnlyTheirNodes: a node gets the secrets of the runs that it executes, in its current session. Nobody
// else gets any.
func TestSecretsReachOnlyTheirNodes(t *testing.T) {
	keys, dir := seal.NewKey(), tempDir(t)
	h := startHost(t, dir, "", withKeys(&keys))
	holds := newFakeClient(t, h, "holds", func(execution) sheaf.Outcome { return 0 }).connect(nil)
	value := []byte("a value that must not be stored in plain text")
	stub, _, err := h.PutSecret(t.Context(), "default", "token", []string{"te*"}, sheaf.NewSecret(value))
	if err != nil || stub.Version == 0 {
		t.Fatalf("put: got %+v, %v; want a version", stub, err)
	}
	if _, err := h.Submit(t.Context(), "no", job(count(1), withSecret("other"))); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("a job with a secret that is not there: got %v, want NotFound", err)
	}
	h.submit(t, "r", job(count(1), withSecret("token")))
	holds.await("work", func() bool { return len(holds.assigned) == 1 })
	idle := newFakeClient(t, h, "idle", succeed).connect(nil)
	request := func(run, node string, session uint64) (*wire.ReadSecretsResponse, error) {
		return holds.servers.ReadSecrets(t.Context(), &wire.ReadSecretsRequest{Run: run, Node: node, Session: session})
	}
	got, err := request("r", "holds", holds.session)
	if err != nil || len(got.Secrets) != 1 || !bytes.Equal(got.Secrets[0].Value, value) || got.Secrets[0].Name != "token" ||
		got.Secrets[0].Version != stub.Version {
		t.Fatalf("node that executes the run: got %v, %v; want the secret", got, err)
	}
	for name, tt := range map[string]struct {
		run, node string
		session   uint64
	}{
		"a node without the run":  {"r", "idle", idle.session},
		"an old session":          {"r", "holds", holds.session - 1},
		"a session to come":       {"r", "holds", holds.session + 1},
		"an unknown node":         {"r", "nobody", holds.session},
		"an unknown run":          {"x", "holds", holds.session},
		"a run that was rejected": {"no", "holds", holds.session},
		"nothing that has a name": {},
	} {
		if got, err := request(tt.run, tt.node, tt.session); status.Code(err) != codes.Unavailable ||
			len(got.GetSecrets()) > 0 {
			t.Errorf("%s: got %v, %v; want Unavailable", name, got, err)
		}
	}
	// Keys can change without a restart. After resealing, the old key is no longer needed.
	old := keys
	keys = seal.NewKey()
	if _, err := request("r", "holds", holds.session); status.Code(err) != codes.Unavailable ||
		!strings.Contains(err.Error(), "cannot open secret") {
		t.Errorf("with another key: got %v, want Unavailable", err)
	}
	if _, err := h.ResealSecrets(t.Context()); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("resealed without the old key: got %v, want Conflict", err)
	}
	only := keys
	keys += "\n" + old
	if n, err := h.ResealSecrets(t.Context()); n != 1 || err != nil {
		t.Errorf("got %d resealed, %v; want 1", n, err)
	}
	keys = only
	if got, err := request("r", "holds", holds.session); err != nil || !bytes.Equal(got.Secrets[0].Value, value) ||
		got.Secrets[0].Version != stub.Version {
		t.Errorf("after resealing: got %v, %v; want the same secret", got, err)
	}
	if n, err := h.ResealSecrets(t.Context()); n != 0 || err != nil {
		t.Errorf("second reseal: got %d, %v; want 0", n, err)
	}
	// A revoked secret is no longer sent.
	if _, _, err := h.GrantSecret(t.Context(), "default", "token", []string{"others"}); err != nil {
		t.Fatal(err)
	}
	if _, err := request("r", "holds", holds.session); status.Code(err) != codes.NotFound {
		t.Errorf("after the grant was withdrawn: got %v, want NotFound", err)
	}
	if err := h.stop(); err != nil {
		t.Fatal(err)
	}
	files := 0
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		files++
		b, err := os.ReadFile(path)
		if bytes.Contains(b, value) || bytes.Contains(b, []byte(only)) {
			t.Errorf("%s: got the secret or its key in plain text, want neither", path)
		}
		return err
	})
	if err != nil || files == 0 {
		t.Errorf("got %d files in the data directory, %v; want some", files, err)
	}
}

func TestSecretsAreBounded(t *testing.T) {
	keys := seal.NewKey()
	h := startHost(t, "", "", withKeys(&keys))
	largest := make([]byte, sheaf.MaxSecret)
	grants := make([]string, sheaf.MaxSecretGrants)
	for i := range grants {
		grants[i] = strings.Repeat("x", sheaf.MaxNameLen)
	}
	name := strings.Repeat("n", sheaf.MaxNameLen)
	if _, _, err := h.PutSecret(t.Context(), name, name, grants, sheaf.NewSecret(largest)); err != nil {
		t.Errorf("largest secret: got %v, want no error", err)
	}
	for name, err := range map[string]error{
		"a byte more":  thirdResult(h.PutSecret(t.Context(), "default", "x", nil, sheaf.NewSecret(append(largest, 0)))),
		"no byte":      thirdResult(h.PutSecret(t.Context(), "default", "x", nil, sheaf.Secret{})),
		"a grant more": thirdResult(h.PutSecret(t.Context(), "default", "x", append(grants, "y"), sheaf.NewSecret(largest))),
		"a bad grant":  thirdResult(h.PutSecret(t.Context(), "default", "x", []string{"[a"}, sheaf.NewSecret(largest))),
		"a bad name":   thirdResult(h.PutSecret(t.Context(), "default", "../x", nil, sheaf.NewSecret(largest))),
	} {
		if sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%s: got %v, want Invalid", name, err)
		}
	}
	keyless := startHost(t, "", "")
	if _, _, err := keyless.PutSecret(t.Context(), "default", "x", nil,
		sheaf.NewSecret(largest)); sheaf.ClassOf(err) != sheaf.Unavailable ||
		!strings.Contains(err.Error(), "no key for secrets") {
		t.Errorf("without a key: got %v, want Unavailable", err)
	}
}

func thirdResult[A, B any](_ A, _ B, err error) error { return err }
