package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// maxFile is the maximum size of a certificate or key file; a chain has a few KiB.
const maxFile = 1 << 20

// Files names the files with an agent's keys, in PEM.
type Files struct {
	CA   string // the trusted CAs: one, or two while the CA is being replaced
	Cert string // this agent's certificate, followed by its intermediates, if any
	Key  string // its private key
}

// Keys holds an agent's identity and the CAs that it trusts. All methods may be called concurrently.
type Keys struct {
	files    Files
	now      func() time.Time
	material atomic.Pointer[keyMaterial]
}

// keyMaterial is the content of the files, which are always read together.
type keyMaterial struct {
	pems     [3][]byte
	cert     *tls.Certificate
	identity Identity
	cas      []*x509.Certificate
	roots    *x509.CertPool // of CAs
}

// LoadKeys reads and checks the files. Errors name the file.
func LoadKeys(files Files) (*Keys, error) {
	k := &Keys{files: files, now: time.Now}
	if _, err := k.Reload(); err != nil {
		return nil, err
	}
	return k, nil
}

// Reload reads the files again and reports whether they have changed. It keeps the old keys if the new ones are
// invalid or have another identity, which cannot change while an agent runs. Existing connections keep their
// certificates.
func (k *Keys) Reload() (changed bool, err error) {
	if k.files == (Files{}) { // private keys
		return false, nil
	}
	h := &keyMaterial{}
	for i, path := range []string{k.files.CA, k.files.Cert, k.files.Key} {
		if h.pems[i], err = readFile(path); err != nil {
			return false, sheaf.Invalid.New("read TLS keys").WithCause(err).WithField("tls").
				WithHint("create them with `agent tls init` and `agent tls cert`")
		}
	}
	old := k.material.Load()
	if old != nil && slices.EqualFunc(old.pems[:], h.pems[:], bytes.Equal) {
		return false, nil
	}
	if err := h.parse(k.files, k.now()); err != nil {
		return false, err
	}
	if old != nil && old.identity != h.identity {
		return false, sheaf.Conflict.Errorf("%s is now for %s, but this agent runs as %s", k.files.Cert, h.identity, old.identity).
			WithField("tls.cert").WithHint("restart the agent to change its identity")
	}
	k.material.Store(h)
	return true, nil
}

func readFile(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Size() > maxFile {
		return nil, fmt.Errorf("%s is %d bytes long, too large for a certificate", path, info.Size())
	}
	return os.ReadFile(path)
}

func (h *keyMaterial) parse(files Files, now time.Time) error {
	invalidErr := func(path, msg string, err error) error {
		return sheaf.Invalid.New(path + ": " + msg).WithCause(err).WithField("tls").WithHint("create one with `agent tls cert`")
	}
	cas, err := ReadCertificates(h.pems[0])
	if err != nil {
		return invalidErr(files.CA, "read the CA's certificate", err)
	}
	h.cas, h.roots = cas, x509.NewCertPool()
	for _, ca := range cas {
		if !ca.IsCA {
			return invalidErr(files.CA, "this is not a CA certificate", nil)
		}
		h.roots.AddCert(ca)
	}
	pair, err := tls.X509KeyPair(h.pems[1], h.pems[2])
	if err != nil {
		return invalidErr(files.Cert, "read the certificate and its key "+files.Key, err)
	}
	h.cert = &pair
	if h.identity, err = ParseIdentity(pair.Leaf); err != nil {
		return invalidErr(files.Cert, "identify the agent", err)
	}
	chain, err := ReadCertificates(h.pems[1])
	if err != nil {
		return invalidErr(files.Cert, "read the certificate", err)
	}
	var invalid x509.CertificateInvalidError
	if _, err := verify(chain, h.roots, now, x509.ExtKeyUsageClientAuth); errors.As(err, &invalid) && invalid.Reason == x509.Expired {
		// This is not a configuration error: the files may be valid once the clock is correct.
		return sheaf.Unavailable.New(files.Cert + " is not valid now").WithCause(err).WithField("tls").
			WithHint("set the clock of this machine, or create a new certificate with `agent tls cert`")
	} else if err != nil {
		return invalidErr(files.Cert, "not valid for the CA in "+files.CA, err)
	}
	return nil
}

// Identity returns this agent's identity.
func (k *Keys) Identity() Identity { return k.material.Load().identity }

// Certificate returns the certificate that this agent presents to others.
func (k *Keys) Certificate() *tls.Certificate { return k.material.Load().cert }

// Expires returns the expiry of the certificate.
func (k *Keys) Expires() time.Time { return k.material.Load().cert.Leaf.NotAfter }

// CAExpires returns when the first of the trusted CAs expires.
func (k *Keys) CAExpires() time.Time { return firstExpiry(k.material.Load().cas) }

// CAs returns the certificates of the trusted CAs, in DER.
func (k *Keys) CAs() (certs [][]byte) {
	for _, ca := range k.material.Load().cas {
		certs = append(certs, ca.Raw)
	}
	return certs
}

// NewVerifier returns a function like [Keys.Verify] for a party that has only the result of [Keys.CAs].
func NewVerifier(cas [][]byte) (func([]*x509.Certificate, x509.ExtKeyUsage) (Identity, error), error) {
	roots := x509.NewCertPool()
	for _, der := range cas {
		ca, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("read the CA's certificate: %w", err)
		}
		roots.AddCert(ca)
	}
	return func(chain []*x509.Certificate, usage x509.ExtKeyUsage) (Identity, error) {
		return verify(chain, roots, time.Now(), usage)
	}, nil
}

// firstExpiry returns when the first of some certificates expires, or zero without any.
func firstExpiry(certs []*x509.Certificate) (first time.Time) {
	for _, c := range certs {
		if first.IsZero() || c.NotAfter.Before(first) {
			first = c.NotAfter
		}
	}
	return first
}

// Files returns the names of the files, which are empty for private keys.
func (k *Keys) Files() Files { return k.files }

// Verify checks another party's certificate chain, leaf first, against the trusted CAs and the clock, and
// returns its identity. The certificate must allow the given usage.
func (k *Keys) Verify(chain []*x509.Certificate, usage x509.ExtKeyUsage) (Identity, error) {
	return verify(chain, k.material.Load().roots, k.now(), usage)
}

func verify(chain []*x509.Certificate, roots *x509.CertPool, now time.Time, usage x509.ExtKeyUsage) (Identity, error) {
	if _, err := verifyChains(chain, roots, now, usage); err != nil {
		return Identity{}, err
	}
	return ParseIdentity(chain[0])
}
