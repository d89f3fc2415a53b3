package wire

import (
	"net"

	"github.com/sheaf-run/agent/internal/network/pki"
)

// RaftByte is the first byte of every raft connection. HTTP/2's preface begins with 'P', so one byte distinguishes the
// two protocols.
const RaftByte byte = 'R'

const grpcByte byte = 'P'

// Mux is the RPC port: it splits the connections of a listener between raft, gRPC, transient clients and machines that join.
type Mux struct{ *Port }

// The protocols of a Mux, in the order of its listeners.
var muxProtocols = []Protocol{{Name: RaftProtocol, First: RaftByte}, {Name: grpcProtocol, First: grpcByte, KeepFirst: true},
	transientProtocol, joinProtocol}

// NewMux returns a mux that takes ownership of l. It accepts connections once Run is called.
func NewMux(l net.Listener) *Mux { return &Mux{NewPort(l, nil, nil, muxProtocols...)} }

// NewTLSMux returns a mux like NewMux, but accepts only callers with a certificate of this agent's region, and transient clients. It
// calls onReject for all others; onReject must not block.
func NewTLSMux(l net.Listener, keys *pki.Keys, onReject func(from net.Addr, err error)) *Mux {
	return &Mux{NewPort(l, acceptTLS(keys), onReject, muxProtocols...)}
}

// Raft returns the listener for raft. After closing it, further connections are rejected.
func (m *Mux) Raft() net.Listener { return m.Listener(0) }

// GRPC returns the listener for gRPC. After closing it, further connections are rejected.
func (m *Mux) GRPC() net.Listener { return m.Listener(1) }

// Transient returns the listener for transient clients, which are not authenticated yet. Agents other than servers close it.
func (m *Mux) Transient() net.Listener { return m.Listener(2) }

// Join returns the listener for machines that join or renew, which are not authenticated yet. Only servers that sign keep it open.
func (m *Mux) Join() net.Listener { return m.Listener(3) }
