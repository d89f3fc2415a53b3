package federation

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// errTimeout replaces the errors of deadlines.
var errTimeout = errors.New("it does not answer")

// connectError describes why the server at an address could not be reached, with a remedy that fits the cause. Conflicts
// have one already. The message stays the same as long as the cause does, because callers of Changed wait for it.
func connectError(address string, err error) error {
	if sheaf.ClassOf(err) == sheaf.Conflict {
		return err
	}
	e := sheaf.Unavailable.New("cannot connect to " + address).WithCause(err).WithField("federation").
		WithHint("check that this is its federation port, 7613 by default")
	var (
		unknown x509.UnknownAuthorityError
		invalid x509.CertificateInvalidError
		plain   tls.RecordHeaderError
		opErr   *net.OpError
		netErr  net.Error
	)
	switch {
	case errors.As(err, &unknown):
		e.Err, e.Hint = errors.New("its certificate comes from an unknown CA"),
			"add the ca.pem of its region to the file that federation { ca } names here"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		c := invalid.Cert
		e.Err = fmt.Errorf("its certificate is valid from %s to %s",
			c.NotBefore.UTC().Format(time.RFC3339), c.NotAfter.UTC().Format(time.RFC3339))
		e.Hint = "check the clocks of both servers, and renew the certificate if it has expired"
	case errors.As(err, &opErr) && opErr.Op == "remote error": // an alert of TLS
		e.Hint = "it rejects the certificate of this server: its log has the reason"
	case errors.As(err, &plain), errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		e.Err, e.Hint = errors.New("it closes the connection"),
			"check that this is its federation port, 7613 by default, and use TLS in all regions or in none"
	case errors.Is(err, syscall.ECONNREFUSED):
		e.Hint = "start a server with a federation block there"
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &netErr) && netErr.Timeout():
		_, port, _ := net.SplitHostPort(address)
		e.Err, e.Hint = errTimeout, "open port "+port+", TCP and UDP, between the servers of all regions"
	}
	return e
}

// withHint returns an error's message and hint in one line.
func withHint(err error) string {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*sheaf.Error](err); ok && e.Hint != "" {
		return err.Error() + "; " + e.Hint
	}
	return err.Error()
}
