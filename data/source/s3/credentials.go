package s3

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/internal/inode"
)

// renewInterval is the delay between attempts to renew credentials that are still valid.
const renewInterval = 10 * time.Second

// reloadingProvider reads credentials again when they are about to expire or when one of their files changes. If that fails, it
// keeps valid credentials. The lock of credentials.Credentials guards it.
type reloadingProvider struct {
	files []string
	read  func(*credentials.CredContext) (credentials.Value, error)

	last      credentials.Value
	fileState string    // state of the files at the last read
	renewAt   time.Time // when to read again; zero means when a file changes
}

// SecretKeyFile reads the secret key for an access key from a file.
func SecretKeyFile(accessKey, path string) *credentials.Credentials {
	return credentials.New(&reloadingProvider{files: []string{path}, read: func(*credentials.CredContext) (credentials.Value, error) {
		data, err := os.ReadFile(path)
		return credentials.Value{AccessKeyID: accessKey, SecretAccessKey: strings.TrimSpace(string(data)),
			SignerType: credentials.SignatureV4}, err
	}})
}

// RetrieveWithCredContext returns the credentials.
func (k *reloadingProvider) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	now, current := time.Now().Round(0), filesState(k.files) // the monotonic clock stops while a laptop sleeps
	v, err := k.read(c)
	if err == nil && v.SignerType != credentials.SignatureAnonymous && (v.AccessKeyID == "" || v.SecretAccessKey == "") {
		err = errNoKeys
	}
	switch {
	case err == nil:
		k.last, k.fileState, k.renewAt = v, current, time.Time{}
		if remaining := v.Expiration.Sub(now); !v.Expiration.IsZero() {
			k.renewAt = now.Add(remaining * 4 / 5)
		}
		return v, nil
	case k.last.AccessKeyID != "" && (k.last.Expiration.IsZero() || now.Before(k.last.Expiration)):
		k.fileState, k.renewAt = current, now.Add(renewInterval)
		return k.last, nil
	}
	return v, err
}

// Retrieve is RetrieveWithCredContext without a context.
func (k *reloadingProvider) Retrieve() (credentials.Value, error) {
	return k.RetrieveWithCredContext(nil)
}

// IsExpired reports whether the credentials must be read again.
func (k *reloadingProvider) IsExpired() bool {
	return !k.renewAt.IsZero() && !time.Now().Before(k.renewAt) || filesState(k.files) != k.fileState
}

// errNoKeys is the error for a provider without credentials.
var errNoKeys = errors.New("access key or secret key is empty")

// filesState returns a string that changes when one of the files changes.
func filesState(files []string) string {
	var all strings.Builder
	for _, f := range files {
		all.WriteString(fileState(f) + "\n")
	}
	return all.String()
}

// fileState returns a string that changes when a file is written or replaced.
func fileState(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprint(info.Size(), info.ModTime().UnixNano(), inode.Of(info))
}
