package userfile

import (
	"io"

	"github.com/sheaf-run/agent/internal/netfs"
)

// Read reads up to limit bytes of a file, or of stdin for "-". It ignores the rest: to detect that, read one byte more than is allowed.
func Read(name string, stdin io.Reader, limit int64) ([]byte, error) {
	if name == "-" {
		return io.ReadAll(io.LimitReader(stdin, limit))
	}
	return ReadFile(name, limit)
}

// ReadFile reads up to limit bytes of a file.
func ReadFile(name string, limit int64) ([]byte, error) {
	f, err := netfs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}
