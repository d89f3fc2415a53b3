package api

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// tlsConfig returns the TLS configuration. By default it trusts the system's CAs and has no client certificate.
func (c Config) tlsConfig() (*tls.Config, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: c.TLSServerName}
	if c.CACert != "" {
		pem, err := os.ReadFile(c.CACert)
		if err != nil {
			return nil, sheaf.Invalid.New("read the CA certificate").WithCause(err).WithField("SHEAF_CACERT")
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(pem) {
			return nil, sheaf.Invalid.New(c.CACert + " contains no PEM certificate").WithField("SHEAF_CACERT").
				WithHint("use the ca.pem that `agent tls init` created")
		}
	}
	if c.ClientCert == "" && c.ClientKey == "" {
		return conf, nil
	}
	if c.ClientCert == "" || c.ClientKey == "" {
		return nil, sheaf.Invalid.New("a client certificate and its key must be set together").
			WithField("SHEAF_CLIENT_CERT, SHEAF_CLIENT_KEY").WithHint("set both")
	}
	pair, err := tls.LoadX509KeyPair(c.ClientCert, c.ClientKey)
	if err != nil {
		return nil, sheaf.Invalid.New("read the client certificate").WithCause(err).WithField("SHEAF_CLIENT_CERT, SHEAF_CLIENT_KEY").
			WithHint("create one with `agent tls cert -cli`")
	}
	conf.Certificates = []tls.Certificate{pair}
	return conf, nil
}

// scheme returns the scheme for an address that has none. A configured CA certificate implies HTTPS.
func (c Config) scheme() string {
	if c.CACert != "" {
		return "https://"
	}
	return "http://"
}

// connectionError describes why a request to the agent at host got no response, and suggests a remedy.
func (c *Client) connectionError(host string, err error) error {
	e := &sheaf.Error{Class: sheaf.Unavailable, Msg: "talk to the agent at " + host, Err: err, Unsent: true}
	var unknown x509.UnknownAuthorityError
	var name x509.HostnameError
	var invalid x509.CertificateInvalidError
	var op *net.OpError
	isAlert := errors.As(err, &op) && op.Op == "remote error"
	switch {
	case errors.As(err, &unknown):
		e.Msg, e.Err = fmt.Sprintf("the certificate of the agent at %s is from an untrusted authority", host), nil
		e.Hint = "set SHEAF_CACERT or -ca-cert to the cluster's ca.pem"
		if c.conf.CACert != "" {
			e.Hint = c.conf.CACert + " is from another authority: is this the right cluster?"
		}
	case errors.As(err, &name):
		e.Msg, e.Err = fmt.Sprintf("the certificate of the agent at %s is not valid for that address, only for %s",
			host, strings.Join(certificateNames(name.Certificate), ", ")), nil
		e.Hint = "use one of these names, create a certificate with -ip or -dns, or set SHEAF_TLS_SERVER_NAME"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		e.Msg, e.Err = fmt.Sprintf("the certificate of the agent at %s has expired, or this machine's clock is wrong", host), nil
		e.Hint = "create a new one with `agent tls cert`; the agent loads it without a restart"
	case errors.Is(err, http.ErrSchemeMismatch):
		e.Msg, e.Err, e.Hint = fmt.Sprintf("the agent at %s speaks plain HTTP, not HTTPS", host), nil, "set SHEAF_ADDR=http://"+host
	case isAlert && op.Err.Error() == alertCertificateRequired.Error(): // crypto/tls does not export the type of op.Err
		e.Msg, e.Err = fmt.Sprintf("the agent at %s requires a client certificate", host), nil
		e.Hint = "create one with `agent tls cert -cli`, and set SHEAF_CLIENT_CERT and SHEAF_CLIENT_KEY"
	case isAlert:
		e.Msg, e.Err = fmt.Sprintf("the agent at %s rejects the certificate of this client", host), err
		e.Hint = "SHEAF_CLIENT_CERT must be from the agent's cluster and region, and must not have expired"
	case op != nil && op.Op == "dial":
		e.Msg, e.Err, e.Hint = "no agent answers at "+host, op.Err, HintNoAgent
	default:
		e.Unsent = false
	}
	return e
}

// certificateNames returns the names and addresses for which a certificate is valid.
func certificateNames(cert *x509.Certificate) []string {
	names := cert.DNSNames
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// alertCertificateRequired is the TLS alert certificate_required of RFC 8446.
const alertCertificateRequired = tls.AlertError(116)

// plainHTTPReply is the reply of Go's HTTPS server to a plain HTTP request. It has no other mark.
const plainHTTPReply = "Client sent an HTTP request to an HTTPS server."

// HintNoAgent is the hint of the error for an address at which nothing listens.
const HintNoAgent = "start one with `agent dev`, or set SHEAF_ADDR"
