//go:build !linux

package peeruid

import (
	"errors"
	"net"
)

// Lookup needs Linux.
func Lookup(net.Conn) (uid int, err error) {
	return 0, errors.New("only Linux reports the owner of a connection")
}
