package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// Keys are a cluster's CA and shared keys, created with the commands that operators use.
type Keys struct {
	CACert, GossipKey, SecretsKey string // paths

	t   testing.TB
	cli Command
	dir string
}

// NewKeys creates keys with the command line of a binary.
func NewKeys(t testing.TB, binary string) *Keys {
	t.Helper()
	k := &Keys{t: t, cli: Command{Binary: binary}, dir: TempDir(t)}
	k.cli.MustRun(t, "tls", "init", "-dir", k.dir)
	k.CACert, k.GossipKey, k.SecretsKey = filepath.Join(k.dir, "ca.pem"), k.Generate("gossip", "gossip.key"),
		k.Generate("secret", "secrets.key")
	return k
}

// Generate writes a new key of a kind, "gossip" or "secret", to a file with this name, and returns its path.
func (k *Keys) Generate(kind, name string) string {
	k.t.Helper()
	path := filepath.Join(k.dir, name)
	if err := os.WriteFile(path, []byte(k.cli.MustRun(k.t, kind, "keygen")), 0o600); err != nil {
		k.t.Fatal(err)
	}
	return path
}

// Issue creates a certificate for a role, "server" or "client", and returns its path and that of its key.
func (k *Keys) Issue(role, name, ip string) (cert, key string) {
	k.t.Helper()
	k.cli.MustRun(k.t, "tls", "cert", "-dir", k.dir, "-"+role, "-name", name, "-ip", ip)
	base := filepath.Join(k.dir, "global-"+role+"-"+name)
	return base + ".pem", base + "-key.pem"
}

// blocks issues a certificate, and returns the configuration for TLS and encrypted gossip.
func (k *Keys) blocks(role, name, ip string) string {
	k.t.Helper()
	cert, key := k.Issue(role, name, ip)
	return fmt.Sprintf("tls {\n  ca = %q\n  cert = %q\n  key = %q\n}\ngossip {\n  key_file = %q\n}\n", k.CACert, cert, key, k.GossipKey)
}
