package ignore

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// maxKeyBytes is the size of the largest file that is checked for a private key.
const maxKeyBytes = 16 << 10

var (
	secretName = lazy.Regexp(`^(\.env\..*|.*\.(env|p12|pfx|ppk)|\.(envrc|ssh|gnupg|aws|netrc|pgpass|git-credentials)|` +
		`(credentials|secrets|token)\.(json|ya?ml|toml))$`)
	sampleName = lazy.Regexp(`(^|\.)(example|sample|template)(\.|$)`)
	privateKey = lazy.Regexp(`-----BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)?-----(\s|\\n)`)
)

// isSecretFile reports whether a file or directory has variables or private keys.
func isSecretFile(name string, info fs.FileInfo) bool {
	return HasSecretName(filepath.Base(name)) || info.Mode().IsRegular() && IsPrivateKey(name, info.Size())
}

// HasSecretName reports whether files and directories with this name have variables or keys.
func HasSecretName(name string) bool {
	return secretName.MatchString(name) && !sampleName.MatchString(name)
}

// IsPrivateKey reports whether a regular file of this size has a private key.
func IsPrivateKey(name string, size int64) bool {
	if size > maxKeyBytes {
		return false
	}
	// O_NONBLOCK saves Go four system calls, and the file may be a FIFO by now.
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil { // the transfer reports errors
		return false
	}
	defer f.Close()
	data := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	_, _ = data.ReadFrom(io.LimitReader(f, maxKeyBytes)) // as above
	return privateKey.Match(data.Bytes())
}

// listedSecrets returns the secrets that the .sheafignore of a directory has as !PATH. A wildcard or a link could lead to one that the user
// has not thought of.
func listedSecrets(dir string, patterns []byte) (secrets []string) {
	for line := range strings.Lines(string(patterns)) {
		p, isListed := strings.CutPrefix(strings.TrimRight(line, " \r\n"), "!")
		if p = filepath.FromSlash(strings.Trim(p, "/")); !isListed || strings.ContainsAny(p, "*?[") || !filepath.IsLocal(p) {
			continue
		}
		name := filepath.Join(dir, p)
		realDir, _ := filepath.EvalSymlinks(dir) // the next call fails too
		if target, err := filepath.EvalSymlinks(name); err == nil && target == filepath.Join(realDir, p) && LinksToSecret(realDir, target) {
			secrets = append(secrets, name)
		}
	}
	return secrets
}
