package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// backdate makes a certificate valid immediately on machines whose clocks are slightly behind.
	backdate = time.Hour
	// serialBits is the length of serial numbers. RFC 5280 allows this length.
	serialBits = 127
	// maxNames limits the additional names of a certificate, because each handshake sends them.
	maxNames = 64
)

// Pair is a certificate with its private key, both in PEM.
type Pair struct{ Cert, Key []byte }

// NewCA creates a CA that is valid from now, for the given duration. It can sign
// certificates of agents and people, but not of other CAs.
func NewCA(now time.Time, validity time.Duration) (Pair, error) {
	return issue(&x509.Certificate{
		Subject:               pkix.Name{CommonName: "Sheaf cluster authority"},
		IsCA:                  true,
		MaxPathLenZero:        true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, now, validity, nil, nil)
}

// Request describes a new certificate.
type Request struct {
	Identity
	DNS      []string // additional names for HTTPS
	IPs      []net.IP // addresses for HTTPS
	Validity time.Duration
}

// Issue creates a certificate signed by the CA.
func Issue(issuer Pair, r Request, now time.Time) (Pair, error) {
	if err := r.CheckNames(); err != nil {
		return Pair{}, err
	}
	ca, key, err := parseCA(issuer)
	if err != nil {
		return Pair{}, err
	}
	// A certificate with as many days as its CA was requested a moment later: it expires with the CA.
	excess := max(0, now.Add(r.Validity).Sub(ca.NotAfter))
	if excess > 0 && excess >= min(24*time.Hour, r.Validity) {
		return Pair{}, sheaf.Invalid.New("the certificate would outlive its CA, which expires on " + ca.NotAfter.Format(time.DateOnly)).
			WithField("days").WithHint("request fewer days")
	}
	return issue(r.template(), now, r.Validity-excess, ca, key)
}

// CheckNames returns an error unless a certificate can have the identity and the additional names.
func (r Request) CheckNames() error {
	if err := r.Check(); err != nil {
		return err
	}
	for _, name := range r.DNS {
		if strings.HasSuffix(strings.ToLower(name), suffix) {
			return sheaf.Invalid.Errorf("DNS name %q ends in %s", name, suffix).WithField("dns").
				WithHint("these names identify agents, and are derived from role, region and name")
		}
		if err := checkDNS(name); err != nil {
			return err
		}
	}
	if n := len(r.DNS) + len(r.IPs); n > maxNames {
		return sheaf.Invalid.Errorf("the certificate has %d additional names", n).WithField("dns, ip").WithLimit(fmt.Sprint(maxNames))
	}
	return nil
}

func (r Request) template() *x509.Certificate {
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if r.Role != CLI {
		usages = append(usages, x509.ExtKeyUsageServerAuth)
	}
	return &x509.Certificate{
		Subject:               pkix.Name{CommonName: r.String()},
		DNSNames:              append([]string{r.group(), r.String()}, r.DNS...),
		IPAddresses:           r.IPs,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           usages,
	}
}

// checkDNS rejects names that no client can look up. The first label may be "*", a wildcard.
func checkDNS(name string) error {
	rest := strings.TrimPrefix(name, "*.")
	for label := range strings.SplitSeq(rest, ".") {
		if label == "" || len(label) > 63 || strings.Trim(label, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") != "" {
			return sheaf.Invalid.Errorf("invalid DNS name %q", name).WithField("dns").
				WithHint("write it like agent1.example.com; use -ip for addresses")
		}
	}
	return nil
}

// issue signs the template with a new key. The signer is the parent, or the certificate itself without one.
func issue(template *x509.Certificate, now time.Time, validity time.Duration, parent *x509.Certificate,
	parentKey crypto.Signer) (Pair, error) {
	if validity <= 0 {
		return Pair{}, sheaf.Invalid.New("a certificate must be valid for at least a day").WithField("days")
	}
	keyPEM, err := NewKey()
	if err != nil {
		return Pair{}, err
	}
	key, err := ParseKey(keyPEM)
	if err != nil {
		return Pair{}, err
	}
	template.NotBefore, template.NotAfter = now.Add(-backdate), now.Add(validity)
	if parent == nil {
		parent, parentKey = template, key
	}
	der, err := sign(template, key.Public(), parent, parentKey)
	return Pair{Cert: EncodeCertificate(der), Key: keyPEM}, err
}

// sign gives the template a serial number, and returns the certificate in DER.
func sign(template *x509.Certificate, public crypto.PublicKey, parent *x509.Certificate, parentKey crypto.Signer) (der []byte, err error) {
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), serialBits)); err != nil {
		return nil, fmt.Errorf("create a serial number: %w", err)
	}
	if der, err = x509.CreateCertificate(rand.Reader, template, parent, public, parentKey); err != nil {
		return nil, fmt.Errorf("sign the certificate: %w", err)
	}
	return der, nil
}

// NewKey returns a new private key in PEM.
func NewKey() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("create a key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode the key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der}), nil
}

// EncodeCertificate converts a certificate from DER to PEM.
func EncodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certBlock, Bytes: der})
}

const (
	certBlock = "CERTIFICATE"
	keyBlock  = "PRIVATE KEY"
)

func parseCA(p Pair) (*x509.Certificate, crypto.Signer, error) {
	certs, err := ReadCertificates(p.Cert)
	if err != nil {
		return nil, nil, fmt.Errorf("read the CA's certificate: %w", err)
	}
	ca := certs[0]
	if !ca.IsCA {
		return nil, nil, sheaf.Invalid.New("the certificate is not a CA's").WithField("ca").
			WithHint("create one with `agent tls init`")
	}
	signer, err := ParseKey(p.Key)
	if err != nil {
		return nil, nil, sheaf.Invalid.New("the CA's key cannot be read").WithCause(err).WithField("ca key")
	}
	if public, ok := signer.Public().(interface{ Equal(crypto.PublicKey) bool }); !ok || !public.Equal(ca.PublicKey) {
		return nil, nil, sheaf.Invalid.New("the key does not match the CA's certificate").WithField("ca key")
	}
	return ca, signer, nil
}

// ParseKey parses a private key in PEM.
func ParseKey(data []byte) (_ crypto.Signer, err error) {
	var key any
	switch block, _ := pem.Decode(data); {
	case block == nil:
		err = errors.New("it is not in PEM")
	case block.Type == keyBlock:
		key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	case block.Type == "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(block.Bytes)
	default:
		err = fmt.Errorf("a %s is not a private key", block.Type)
	}
	signer, ok := key.(crypto.Signer)
	if err == nil && !ok {
		err = errors.New("it cannot sign")
	}
	return signer, err
}

// ReadCertificates parses PEM with at least one certificate and nothing else.
func ReadCertificates(data []byte) ([]*x509.Certificate, error) {
	var certs []*x509.Certificate
	for {
		var block *pem.Block
		block, data = pem.Decode(data)
		if block == nil {
			break
		}
		if block.Type != certBlock {
			return nil, fmt.Errorf("a %s is among the certificates", block.Type)
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("parse a certificate: %w", err)
		}
		certs = append(certs, cert)
	}
	if len(certs) == 0 {
		return nil, errors.New("it contains no certificate")
	}
	if len(bytes.TrimSpace(data)) > 0 {
		return nil, errors.New("there is other data after the last certificate")
	}
	return certs, nil
}
