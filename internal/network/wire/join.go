package wire

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/network/pki"
)

// joinProtocol is the protocol of machines that join a cluster or renew their certificates; see package membership. It needs TLS.
var joinProtocol = Protocol{Name: "sheaf-join", First: 'J'}

// ErrUntrusted means that the peer of [JoinTLS] has not proved to be a server of the expected CA.
var ErrUntrusted = errors.New("it is not trusted")

// acceptJoinTLS takes any certificate: the handshake proves the possession of its key, and the protocol decides about that key. The server
// presents its CAs too, because a machine that joins knows only a digest.
func acceptJoinTLS(keys *pki.Keys) *tls.Config {
	conf := AcceptTLS(keys, nil, joinProtocol.Name)
	conf.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		own := *keys.Certificate()
		own.Certificate = slices.Concat(own.Certificate, keys.CAs())
		return &own, nil
	}
	return conf
}

// JoinTLS returns the configuration with which the holder of own connects to a server of the CA with that [pki.KeyDigest].
func JoinTLS(own *tls.Certificate, caDigest, region string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{joinProtocol.Name},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own, nil },
		InsecureSkipVerify:   true, // skips only the host name: VerifyConnection checks chain and identity
		VerifyConnection: func(s tls.ConnectionState) error {
			if err := verifyJoinServer(s.PeerCertificates, caDigest, region); err != nil {
				return fmt.Errorf("%w: %w", ErrUntrusted, err)
			}
			return nil
		},
	}
}

func verifyJoinServer(chain []*x509.Certificate, caDigest, region string) error {
	i := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return pki.KeyDigest(c) == caDigest })
	if i < 1 { // a leaf that is its own root would need no signature
		return errors.New("its CA is not the expected one")
	}
	verify, err := pki.NewVerifier([][]byte{chain[i].Raw})
	if err != nil {
		return err
	}
	id, err := verify(chain[:1], x509.ExtKeyUsageServerAuth)
	if err != nil {
		return err
	}
	return checkServer(id, region)
}
