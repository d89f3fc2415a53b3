// Package wire defines the communication between agents: the gRPC services and messages, the connection settings that
// both ends share, and the mux that serves raft and gRPC on one port. It makes no decisions.
package wire
