package pki

import (
	"bytes"
	"crypto/x509"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Holder identifies the holder of a certificate among several clusters: two clusters may use the same region and the
// same names, but each has a CA of its own.
type Holder struct {
	Identity
	CAID string // ID of the CA that signed the certificate
}

// caIDLen is the length of a CA's ID in bytes. The ID is the beginning of its public key's SHA-256.
const caIDLen = 16

// Trust verifies certificates of other clusters, and those of this agent's own cluster. All methods may be called
// concurrently.
type Trust struct {
	own     *Keys
	path    string // file with the CAs of the other clusters; may be empty
	foreign atomic.Pointer[caBundle]
}

type caBundle struct {
	pem   []byte
	certs []*x509.Certificate
}

// LoadTrust reads and checks the file with the CAs of other clusters. Without a path, only the agent's own
// CAs are trusted.
func LoadTrust(own *Keys, path string) (*Trust, error) {
	t := &Trust{own: own, path: path}
	t.foreign.Store(&caBundle{})
	if _, err := t.Reload(); err != nil {
		return nil, err
	}
	return t, nil
}

// Reload reads the file again and reports whether it has changed. It keeps the old CAs if the new ones are
// invalid.
func (t *Trust) Reload() (changed bool, err error) {
	if t.path == "" {
		return false, nil
	}
	invalidErr := func(msg string, err error) error {
		return sheaf.Invalid.New(msg).WithCause(err).WithField("ca").
			WithHint("put the certificates of the regions' CAs into it, in PEM")
	}
	data, err := readFile(t.path)
	if err != nil {
		return false, invalidErr("read the CAs of other regions", err)
	}
	if bytes.Equal(data, t.foreign.Load().pem) {
		return false, nil
	}
	certs, err := ReadCertificates(data)
	if err != nil {
		return false, invalidErr(t.path+": read the CAs of other regions", err)
	}
	if slices.ContainsFunc(certs, func(c *x509.Certificate) bool { return !c.IsCA }) {
		return false, invalidErr(t.path+": this is not a CA certificate", nil)
	}
	t.foreign.Store(&caBundle{pem: data, certs: certs})
	return true, nil
}

// OwnCAIDs returns the IDs of the CAs of this agent's own cluster: one, or two while the CA is being
// replaced.
func (t *Trust) OwnCAIDs() []string {
	var ids []string
	for _, c := range t.own.material.Load().cas {
		ids = append(ids, caID(c))
	}
	return ids
}

// Verify checks another party's certificate chain, leaf first, and returns its holder. The certificate must allow the
// given usage.
func (t *Trust) Verify(chain []*x509.Certificate, usage x509.ExtKeyUsage) (Holder, error) {
	roots := t.own.material.Load().roots.Clone()
	for _, c := range t.foreign.Load().certs {
		roots.AddCert(c)
	}
	verified, err := verifyChains(chain, roots, t.own.now(), usage)
	if err != nil {
		return Holder{}, err
	}
	id, err := ParseIdentity(chain[0])
	return Holder{Identity: id, CAID: caID(verified[0][len(verified[0])-1])}, err
}

// ForeignCAExpires returns when the first CA of the other clusters expires, or zero if there is none.
func (t *Trust) ForeignCAExpires() time.Time { return firstExpiry(t.foreign.Load().certs) }

// Keys returns this agent's own keys.
func (t *Trust) Keys() *Keys { return t.own }

func caID(c *x509.Certificate) string { return KeyDigest(c)[:2*caIDLen] }

// verifyChains returns the chains from a certificate, the first of a list, to the trusted CAs.
func verifyChains(list []*x509.Certificate, roots *x509.CertPool, now time.Time, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	if len(list) == 0 {
		return nil, errors.New("no certificate was presented")
	}
	intermediates := x509.NewCertPool()
	for _, c := range list[1:] {
		intermediates.AddCert(c)
	}
	return list[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage},
	})
}
