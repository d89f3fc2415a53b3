package membership

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

// The files of a member, relative to its data directory. Those in keys are the same on all servers, and are what an operator backs up.
const (
	CAFile            = "keys/ca.pem"
	CAKeyFile         = "keys/ca-key.pem"     // only on servers
	SecretsKeyFile    = "keys/secrets.key"    // only on servers
	FederationKeyFile = "keys/federation.key" // only on servers
	GossipKeyFile     = "keys/gossip.key"

	CertFile    = "member/cert.pem" // written last: the machine has joined
	KeyFile     = "member/key.pem"
	NextKeyFile = "member/next-key.pem" // exists while the machine joins
	RestartFile = "member/restart"      // exists from a change of the federation until the agent has started with it
	RegionsFile = "member/regions.pem"  // the CAs of all regions; only on servers
	ViewFile    = "member/view.json"
	HostFile    = "member/host.json" // identifies the machine; 0.6.0 has not written it
	// BootstrapFile exists from `agent cluster init` until its content is in the log. No server bootstraps without it.
	BootstrapFile = "member/bootstrap.json"
)

// ServerKeyFiles are the private keys that every server has.
var ServerKeyFiles = []string{CAKeyFile, SecretsKeyFile, FederationKeyFile}

// Bootstrap has the first tokens of a cluster, without their secrets.
type Bootstrap struct {
	Management []byte           `json:"management"` // its Digest
	Tokens     []BootstrapToken `json:"tokens"`
}

// BootstrapToken is a Token without its secret.
type BootstrapToken struct {
	Role   sheaf.MemberRole `json:"role"`
	ID     string           `json:"id"`
	Digest []byte           `json:"digest"`
}

// Dir is the data directory of a member.
type Dir string

// Path returns the path of a file.
func (d Dir) Path(name string) string { return filepath.Join(string(d), filepath.FromSlash(name)) }

// Has reports whether a file exists, or may exist.
func (d Dir) Has(name string) bool {
	_, err := os.Lstat(d.Path(name))
	return !errors.Is(err, fs.ErrNotExist)
}

// Read returns the content of a file.
func (d Dir) Read(name string) ([]byte, error) { return os.ReadFile(d.Path(name)) }

// Write replaces a file atomically and durably, unless it has that content. Only its owner can read it.
func (d Dir) Write(name string, content []byte) error {
	if old, err := d.Read(name); err == nil && bytes.Equal(old, content) {
		return nil
	}
	err := errors.Join(durable.MkdirAll(string(d), 0o711), durable.MkdirAll(filepath.Dir(d.Path(name)), 0o700))
	if err == nil {
		err = durable.WriteFile(d.Path(name), content)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", d.Path(name), err)
	}
	return nil
}

// Remove removes a file durably, if it exists.
func (d Dir) Remove(name string) error {
	if err := os.Remove(d.Path(name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(d.Path(name)))
}

// ReadJSON decodes a file.
func (d Dir) ReadJSON(name string, v any) error {
	_, err := parseFile(d, name, func(b []byte) (any, error) { return nil, json.Unmarshal(b, v) })
	return err
}

// WriteJSON is Write for the JSON of a value.
func (d Dir) WriteJSON(name string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return d.Write(name, append(b, '\n'))
}

// View reads ViewFile.
func (d Dir) View() (view View, err error) {
	err = d.ReadJSON(ViewFile, &view)
	return view, err
}

// Files returns the paths of all that joining or bootstrapping may write, each directory before its files.
func (d Dir) Files() (paths []string) {
	for _, name := range []string{"keys", CAFile, CAKeyFile, SecretsKeyFile, FederationKeyFile, GossipKeyFile,
		"member", HostFile, NextKeyFile, KeyFile, RegionsFile, ViewFile, saltFile, BootstrapFile, RestartFile, CertFile} {
		paths = append(paths, d.Path(name))
	}
	return paths
}

// Certificates parses a file of certificates.
func (d Dir) Certificates(name string) ([]*x509.Certificate, error) {
	return parseFile(d, name, pki.ReadCertificates)
}

// Certificate returns the first certificate of a file.
func (d Dir) Certificate(name string) (*x509.Certificate, error) {
	certs, err := d.Certificates(name)
	if err != nil {
		return nil, err
	}
	return certs[0], nil
}

// WriteCertificates is Write for certificates in DER.
func (d Dir) WriteCertificates(name string, certs ...[]byte) error {
	var pem []byte
	for _, der := range certs {
		pem = append(pem, pki.EncodeCertificate(der)...)
	}
	if _, err := pki.ReadCertificates(pem); err != nil {
		return fmt.Errorf("write %s: %w", d.Path(name), err)
	}
	return d.Write(name, pem)
}

// Key parses a private key.
func (d Dir) Key(name string) (crypto.Signer, error) { return parseFile(d, name, pki.ParseKey) }

// Signer returns the CA of a server.
func (d Dir) Signer() (*pki.Signer, error) {
	return parseFile(d, CAKeyFile, func(key []byte) (*pki.Signer, error) {
		cert, err := d.Read(CAFile)
		if err != nil {
			return nil, err
		}
		return pki.NewSigner(pki.Pair{Cert: cert, Key: key})
	})
}

func parseFile[T any](d Dir, name string, parse func([]byte) (T, error)) (v T, err error) {
	b, err := d.Read(name)
	if err == nil {
		v, err = parse(b)
	}
	if err != nil {
		return v, sheaf.Invalid.Errorf("cannot use %s", d.Path(name)).WithCause(err).WithField("data_dir")
	}
	return v, nil
}
