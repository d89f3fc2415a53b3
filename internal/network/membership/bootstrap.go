package membership

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/seal"
	"github.com/sheaf-run/agent/sheaf"
)

// caLifetime is how long the CA of a new cluster is valid.
const caLifetime = 10 * 365 * 24 * time.Hour

// CreateKeys gives the first server the keys that it is missing: those of the backup, which may be "", and otherwise new ones.
func (d Dir) CreateKeys(backup string) error {
	if backup != "" {
		if err := d.CopyKeys(backup); err != nil {
			return err
		}
	}
	if !d.Has(CAKeyFile) { // it is written after its certificate
		ca, err := pki.NewCA(time.Now().Add(-24*time.Hour), caLifetime) // all certificates begin with it, also for clocks that are behind
		if err == nil {
			err = d.Write(CAFile, ca.Cert)
		}
		if err == nil {
			err = d.Write(CAKeyFile, ca.Key)
		}
		if err != nil {
			return err
		}
	}
	for name, create := range map[string]func() string{
		SecretsKeyFile: seal.NewKey, GossipKeyFile: gossip.NewKey, FederationKeyFile: gossip.NewKey,
	} {
		if !d.Has(name) {
			if err := d.Write(name, []byte(create()+"\n")); err != nil {
				return err
			}
		}
	}
	_, err := d.Signer()
	return err
}

// CopyKeys copies the files of a backup. It fails if the directory has another private key.
func (d Dir) CopyKeys(backup string) error {
	found := map[string][]byte{}
	names := []string{CAFile, CAKeyFile, SecretsKeyFile, GossipKeyFile, FederationKeyFile}
	for _, name := range names {
		content, err := os.ReadFile(filepath.Join(backup, path.Base(name)))
		if errors.Is(err, fs.ErrNotExist) && name != SecretsKeyFile {
			continue
		} else if err != nil {
			return sheaf.Invalid.New("read the backup of the keys").WithCause(err).WithField("keys").
				WithHint("name a copy of the directory keys in a server's data directory")
		}
		if old, err := d.Read(name); err == nil && name != CAFile && name != GossipKeyFile && string(old) != string(content) {
			return sheaf.Conflict.Errorf("%s differs from its backup", d.Path(name)).WithHint("move the data directory aside")
		}
		found[name] = content
	}
	if found[CAKeyFile] == nil {
		delete(found, CAFile) // a new CA replaces it
	} else if _, err := pki.NewSigner(pki.Pair{Cert: found[CAFile], Key: found[CAKeyFile]}); err != nil {
		return err
	}
	for _, name := range names {
		if found[name] != nil && (name != GossipKeyFile || !d.Has(name)) { // that one rotates
			if err := d.Write(name, found[name]); err != nil {
				return err
			}
		}
	}
	return nil
}

// Bootstrap writes the files with which a server with keys bootstraps a cluster at its next start. management is the secret of the first
// token. federation is nil for the first region. It may be repeated after any interruption.
func (m *Member) Bootstrap(ctx context.Context, region, management string, federation *Federation) error {
	ca, err := m.Dir.Certificate(CAFile)
	if err != nil {
		return err
	}
	view, cas := View{Servers: []Endpoints{m.Endpoints}, Region: region}, [][]byte{ca.Raw}
	if federation != nil {
		if view.Authority, cas, err = m.federate(ctx, region, federation); err != nil {
			return err
		}
	}
	if !m.Dir.Has(saltFile) {
		if err := m.Dir.Write(saltFile, []byte(rand.Text())); err != nil {
			return err
		}
	}
	tokens, err := m.Dir.FirstTokens(management)
	if err != nil {
		return err
	}
	b := Bootstrap{Management: Digest(management)}
	for _, t := range tokens {
		b.Tokens = append(b.Tokens, BootstrapToken{Role: t.Role, ID: t.ID, Digest: Digest(t.Secret)})
	}
	err = errors.Join(m.Dir.WriteJSON(BootstrapFile, b), m.Dir.WriteJSON(ViewFile, view), m.Dir.WriteCertificates(RegionsFile, cas...))
	if err != nil {
		return err
	}
	if _, err := m.nextKey(); err != nil {
		return err
	}
	return m.takeNextKey(func() error { return nil })
}

// saltFile makes the first tokens differ each time that a cluster is built, even with the same management token. Otherwise a recovery
// would revive those that were revoked or spent.
const saltFile = "member/salt"

// FirstTokens returns the tokens for servers and clients with which this machine has bootstrapped its cluster.
func (d Dir) FirstTokens(management string) ([]Token, error) {
	salt, saltErr := d.Read(saltFile)
	ca, caErr := d.Certificate(CAFile)
	if err := errors.Join(saltErr, caErr); err != nil {
		return nil, err
	}
	seed, digest := management+string(salt), pki.KeyDigest(ca)
	return []Token{DeriveToken(seed, sheaf.MemberServer, digest), DeriveToken(seed, sheaf.MemberClient, digest)}, nil
}
