package federation

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"runtime"
	"weak"
)

// track remembers a connection whose handshake is done, for as long as anything else refers to it. HTTP and gRPC need the *tls.Conn
// itself, so no wrapper could report its end.
func (f *Federation) track(conn net.Conn) {
	if secured, ok := conn.(*tls.Conn); ok {
		key := weak.Make(secured)
		f.conns.Store(key, nil)
		runtime.AddCleanup(secured, f.conns.Delete, any(key))
	}
}

// trackedListener tracks the connections of one protocol.
type trackedListener struct {
	net.Listener
	f *Federation
}

func (f *Federation) listener(protocol int) net.Listener {
	return trackedListener{f.port.Listener(protocol), f}
}

// Accept implements net.Listener.
func (l trackedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	l.f.track(conn)
	return conn, err
}

// CloseUntrusted closes the connections of servers whose CA is no longer trusted. Only a handshake would notice that.
func (f *Federation) CloseUntrusted() {
	for key := range f.conns.Range {
		conn := key.(weak.Pointer[tls.Conn]).Value()
		if conn == nil {
			continue
		}
		if _, err := f.verifyServer(conn.ConnectionState(), x509.ExtKeyUsageAny); err != nil {
			_ = conn.NetConn().Close() // it may be closed already
		}
	}
}

// Distrust cuts a region off. remove must take its CA, whose ID is "" if it is unknown, out of the file of trusted ones.
func (f *Federation) Distrust(name string, remove func(caID string) error) error {
	caID := ""
	f.mu.Lock()
	if r := f.regions[name]; r != nil && !r.self && len(r.caIDs) > 0 {
		caID = r.caIDs[0]
	}
	f.mu.Unlock()
	if err := remove(caID); err != nil {
		return err
	}
	if _, err := f.conf.Trust.Reload(); err != nil {
		return err
	}
	f.CloseUntrusted()
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := f.regions[name]; r != nil && !r.self {
		f.remove(r)
	}
	return nil
}
