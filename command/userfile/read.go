package userfile

import (
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ToUTF8 decodes UTF-16, which PowerShell writes to files. From other content it only removes a byte order mark.
func ToUTF8(data []byte) []byte {
	decoded, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	if err != nil {
		return data // the parser reports the invalid bytes
	}
	return decoded
}

// Read reads up to limit bytes of a file, or of stdin for "-". It ignores the rest: to detect that, read one byte more than is allowed.
func Read(name string, stdin io.Reader, limit int64) ([]byte, error) {
	if name == "-" {
		return io.ReadAll(io.LimitReader(stdin, limit))
	}
	return ReadFile(name, limit)
}

// ReadFile reads up to limit bytes of a file.
func ReadFile(name string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}
