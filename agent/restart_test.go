package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// TestNoVerdictBeforeCatchUp: a server judged tokens by the part of its log that it had applied so far. This one has applied nothing,
// and cannot catch up without its peers.
func TestNoVerdictBeforeCatchUp(t *testing.T) {
	a, _ := launch(t, Config{Name: "s1", DataDir: t.TempDir(), Ports: &Ports{}, ACL: &ACLConfig{Enabled: true},
		Server: &ServerConfig{Enabled: true, BootstrapExpect: 3}})
	for _, token := range []string{"", "in-the-rest-of-the-log"} {
		err := getSelf(t, api.Config{Address: a.HTTPAddress(), Token: token})
		if sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(err.Error(), "no leader") {
			t.Errorf("token %q: got %v, want unavailable for lack of a leader", token, err)
		}
	}
}

// TestRepairsNeedTheOwner: a recovery by root left files that the server could not read when it started again.
func TestRepairsNeedTheOwner(t *testing.T) {
	needs.Root(t)
	dir := t.TempDir()
	for _, role := range []string{"server", "client"} {
		if err := os.Mkdir(filepath.Join(dir, role), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Chown(filepath.Join(dir, role), 65534, 65534); err != nil {
			t.Fatal(err)
		}
	}
	_, resetErr := ResetServer(dir, true)
	_, recoverErr := RecoverServer(dir, map[string]string{"a": "127.0.0.1:1"}, nil)
	_, adoptErr := AdoptNode(dir)
	for name, err := range map[string]error{"reset": resetErr, "recover": recoverErr, "adopt": adoptErr} {
		if err == nil || !strings.Contains(err.Error(), "belongs to user 65534") {
			t.Errorf("%s: got %v, want an error that names the owner", name, err)
		}
	}
	if files, _ := filepath.Glob(filepath.Join(dir, "*", "*")); len(files) > 0 {
		t.Errorf("got files %q, want none", files)
	}
}
