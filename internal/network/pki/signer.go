package pki

import (
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"time"
)

// Signer signs certificates for keys that stay on their machines.
type Signer struct {
	CA  *x509.Certificate
	key crypto.Signer
}

// NewSigner checks a CA and its key.
func NewSigner(ca Pair) (*Signer, error) {
	cert, key, err := parseCA(ca)
	if err != nil {
		return nil, err
	}
	return &Signer{cert, key}, nil
}

// Sign returns a certificate that is valid for r.Validity from now, and at least until earliestEnd, but no longer than the CA. It begins
// with the CA. So a jump of this machine's clock makes no certificate invalid elsewhere.
func (s *Signer) Sign(r Request, public crypto.PublicKey, now, earliestEnd time.Time) (*x509.Certificate, error) {
	if err := r.CheckNames(); err != nil {
		return nil, err
	}
	template := r.template()
	template.NotBefore, template.NotAfter = s.CA.NotBefore, now.Add(r.Validity)
	if template.NotAfter.Before(earliestEnd) {
		template.NotAfter = earliestEnd
	}
	if template.NotAfter.After(s.CA.NotAfter) {
		template.NotAfter = s.CA.NotAfter
	}
	der, err := sign(template, public, s.CA, s.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// SelfSigned returns a certificate that names nobody. With it, a handshake proves only the possession of a key.
func SelfSigned(key crypto.Signer) (*tls.Certificate, error) {
	template := &x509.Certificate{KeyUsage: x509.KeyUsageDigitalSignature}
	der, err := sign(template, key.Public(), template, key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// KeyDigest returns the SHA-256 of a certificate's public key, in hexadecimal.
func KeyDigest(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}
