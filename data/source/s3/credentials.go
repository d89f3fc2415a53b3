package s3

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sys/unix"
)

// renewPause is the pause between attempts to renew credentials that are still valid.
const renewPause = 10 * time.Second

// keys reads credentials again when they are about to expire or when one of their files changes. If that fails, it
// keeps valid credentials. The lock of credentials.Credentials guards it.
type keys struct {
	files []string
	read  func(*credentials.CredContext) (credentials.Value, error)

	last credentials.Value
	seen string    // state of the files at the last read
	due  time.Time // when to read again; zero means when a file changes
}

// SecretKeyFile reads the secret key for an access key from a file.
func SecretKeyFile(accessKey, path string) *credentials.Credentials {
	return credentials.New(&keys{files: []string{path}, read: func(*credentials.CredContext) (credentials.Value, error) {
		text, err := os.ReadFile(path)
		return credentials.Value{AccessKeyID: accessKey, SecretAccessKey: strings.TrimSpace(string(text)),
			SignerType: credentials.SignatureV4}, err
	}})
}

// RetrieveWithCredContext returns the credentials.
func (k *keys) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	now, seen := time.Now(), state(k.files)
	v, err := k.read(c)
	if err == nil && (v.AccessKeyID == "" || v.SecretAccessKey == "") {
		err = errNoKeys
	}
	switch {
	case err == nil:
		k.last, k.seen, k.due = v, seen, time.Time{}
		if left := v.Expiration.Sub(now); !v.Expiration.IsZero() {
			k.due = now.Add(left * 4 / 5)
		}
		return v, nil
	case k.last.AccessKeyID != "" && (k.last.Expiration.IsZero() || now.Before(k.last.Expiration)):
		k.seen, k.due = seen, now.Add(renewPause)
		return k.last, nil
	}
	return v, err
}

// Retrieve is RetrieveWithCredContext without a context.
func (k *keys) Retrieve() (credentials.Value, error) { return k.RetrieveWithCredContext(nil) }

// IsExpired reports whether the credentials must be read again.
func (k *keys) IsExpired() bool {
	return !k.due.IsZero() && !time.Now().Before(k.due) || state(k.files) != k.seen
}

// errNoKeys is the error for a place without credentials.
var errNoKeys = errors.New("access key or secret key is empty")

// state returns a string that changes when one of the files changes.
func state(files []string) string {
	var all strings.Builder
	for _, f := range files {
		var s unix.Stat_t
		if unix.Stat(f, &s) == nil {
			fmt.Fprintln(&all, s.Ino, s.Size, s.Ctim)
		}
	}
	return all.String()
}
