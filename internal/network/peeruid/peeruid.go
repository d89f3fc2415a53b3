// Package peeruid finds the user at the other end of a TCP connection within this machine. The kernel knows the owner of
// each socket, so a program needs no token to show who runs it.
//
// The result is about the process that opened the connection. A proxy or a port forward opens connections of its own,
// and so lends its user's permissions to everyone it serves.
package peeruid

import "errors"

// ErrUnknown is the error for a connection whose other end belongs to no process that this machine can see: the caller
// has closed it, or runs in another network namespace or on another machine.
var ErrUnknown = errors.New("no process of this machine holds the other end of the connection")
