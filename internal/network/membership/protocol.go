package membership

import (
	"context"
	"crypto"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"time"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// Region is the region in all certificates. Regions differ by their CAs.
	Region = "global"
	// Timeout limits one exchange.
	Timeout = 10 * time.Second
	// MaxHello limits a Hello, which is read before its sender is authenticated.
	MaxHello = 32 << 10
	// maxReply has space for the CAs of a thousand regions.
	maxReply = 1 << 20
)

// Endpoints are the addresses of a server's ports, each with its host.
type Endpoints struct {
	HTTP       string `json:"http,omitempty"`
	RPC        string `json:"rpc,omitempty"`
	Gossip     string `json:"gossip,omitempty"`
	Federation string `json:"federation,omitempty"`
}

// Hello is the only request of a connection. With a token its sender joins. Without one it checks in, by the key of the handshake.
type Hello struct {
	Name  string           `json:"name"`
	Role  sheaf.MemberRole `json:"role"`
	Level uint32           `json:"level"` // the highest that the sender supports

	Token  string `json:"token,omitempty"` // ID
	Secret string `json:"secret,omitempty"`

	Endpoints Endpoints `json:"endpoints"`           // of a server
	Expires   time.Time `json:"expires,omitzero"`    // of the sender's certificate
	CA        []byte    `json:"ca,omitempty"`        // of a region, in DER. Its key is that of the handshake
	Forwarded *Sender   `json:"forwarded,omitempty"` // counts only from a server of this cluster
}

// Sender is what a server knows of a connection.
type Sender struct {
	Host        string `json:"host"`
	Certificate []byte `json:"certificate"` // in DER; only its key matters
}

// View is what a member must know to find its cluster again.
type View struct {
	Servers []Endpoints `json:"servers"`
	// Region is the cluster's name in its federation. Only servers and regions learn it, and the further fields.
	Region    string     `json:"region,omitempty"`
	Authority *Authority `json:"authority,omitempty"` // nil in the authoritative region
}

// Authority is the authoritative region, as another one knows it.
type Authority struct {
	Region  string      `json:"region"`
	CA      string      `json:"ca"` // its pki.KeyDigest
	Servers []Endpoints `json:"servers"`
	// IsRemoved is set after `agent region remove`. This region may then become authoritative itself.
	IsRemoved bool `json:"removed,omitempty"`
}

// Node is the leader's view of a member's client.
type Node struct {
	Drivers     []sheaf.NodeDriver `json:"drivers"`
	Unreachable string             `json:"unreachable,omitempty"` // why the servers cannot connect to it
}

// Reply is the response to a Hello.
type Reply struct {
	View
	CA          []byte   `json:"ca,omitempty"`          // in DER
	Certificate []byte   `json:"certificate,omitempty"` // in DER; for a client that has none, or whose one is due
	Keyring     []string `json:"keyring,omitempty"`     // for machines
	RegionCAs   [][]byte `json:"region_cas,omitempty"`  // in DER; for servers and regions
	// Keys has the files of private keys by name, for a server or a region that joins.
	Keys map[string][]byte `json:"keys,omitempty"`
	// Node is set once the member's client is connected, and the leader has probed it.
	Node *Node `json:"node,omitempty"`

	Error *Failure `json:"error,omitempty"`
}

// Failure is an error in a Reply.
type Failure struct {
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
	IsFinal bool   `json:"final,omitempty"` // no other attempt and no other server will succeed
}

// Call sends a hello to one server after another, until one has decided. It sends nothing to a peer that is not a server of the CA with
// that pki.KeyDigest. Errors are of class Denied if no retry helps, and otherwise Unavailable.
func Call(ctx context.Context, addresses []string, ca string, key crypto.Signer, hello Hello) (*Reply, error) {
	own, err := pki.SelfSigned(key)
	if err != nil {
		return nil, err
	}
	err = sheaf.Unavailable.New("no server is known")
	for _, address := range addresses {
		var reply *Reply
		if reply, err = Exchange(ctx, address, wire.JoinTLS(own, ca, Region), hello); err == nil || sheaf.ClassOf(err) == sheaf.Denied {
			return reply, err
		}
	}
	return nil, err
}

// Exchange is Call for one server.
func Exchange(ctx context.Context, address string, conf *tls.Config, hello Hello) (*Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	conn, err := (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, dialError(address, err, hello.Token != "" && hello.Forwarded == nil)
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	reply := new(Reply)
	if err = json.NewEncoder(conn).Encode(hello); err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxReply)).Decode(reply)
	}
	switch {
	case err != nil:
		return nil, sheaf.Unavailable.Errorf("the server at %s does not answer", address).WithCause(err)
	case reply.Error == nil:
		return reply, nil
	case reply.Error.IsFinal:
		return nil, sheaf.Denied.New(reply.Error.Message).WithHint(reply.Error.Hint)
	}
	return nil, sheaf.Unavailable.New(reply.Error.Message).WithHint(reply.Error.Hint)
}

// unsentError is the cause of an exchange that has sent nothing.
type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }

// IsUnsent reports whether an exchange has failed before it reached a server of the CA.
func IsUnsent(err error) bool { return errors.As(err, new(unsentError)) }

// noApplicationProtocol is the alert with which an HTTPS port rejects the handshake.
const noApplicationProtocol = tls.AlertError(120)

// dialError describes a failed handshake. It is final only for a newcomer, because a member may know further servers.
func dialError(address string, cause error, isNewcomer bool) error {
	err := sheaf.Unavailable.Errorf("cannot use %s as a server of the cluster", address).WithCause(unsentError{cause})
	op, _ := errors.AsType[*net.OpError](cause)
	isOtherPort := op != nil && op.Err.Error() == noApplicationProtocol.Error() // crypto/tls does not export the type of op.Err
	if isOtherPort {
		err.Hint = "that may be the port of the API: name the server's RPC port, which is 7611 unless it is configured"
	}
	if isNewcomer && (isOtherPort || errors.Is(cause, wire.ErrUntrusted)) {
		err.Class = sheaf.Denied
	}
	return err
}

// ErrorReply returns the reply for an error.
func ErrorReply(err error) *Reply {
	f := &Failure{Message: err.Error()}
	if e, ok := errors.AsType[*sheaf.Error](err); ok && e.Class == sheaf.Denied {
		f.Message, f.Hint, f.IsFinal = e.Msg, e.Hint, true
	}
	return &Reply{Error: f}
}

// Addresses returns one port's address of each server, such as the RPC port's.
func Addresses(servers []Endpoints, port func(Endpoints) string) (addresses []string) {
	for _, s := range servers {
		addresses = append(addresses, port(s))
	}
	return addresses
}

// Check returns an error unless all four are an IP address with a port.
func (e Endpoints) Check() error {
	for _, address := range []string{e.HTTP, e.RPC, e.Gossip, e.Federation} {
		if host, _, err := net.SplitHostPort(address); err != nil || net.ParseIP(host) == nil || len(address) > 64 {
			return sheaf.Invalid.Errorf("%.64q is not an address with a port", address).WithField("advertise")
		}
	}
	return nil
}
