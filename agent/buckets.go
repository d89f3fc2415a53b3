//go:build linux

package agent

import (
	"errors"
	"fmt"
	"path"

	"github.com/sheaf-run/agent/client"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
)

// sources adds the configured remote sources (S3, HTTPS, IPFS) and their cache to the client's configuration.
func (c *ClientConfig) sources(dst *client.Config) error {
	for _, b := range c.S3 {
		bucket, err := b.bucket()
		if err != nil {
			return err
		}
		dst.Buckets = append(dst.Buckets, bucket)
	}
	for _, h := range c.HTTPS {
		host, err := h.host()
		if err != nil {
			return err
		}
		dst.Web = append(dst.Web, host)
	}
	if c.IPFS != nil {
		dst.Gateways = c.IPFS.Gateways
	}
	if c.Cache == "" {
		return nil
	}
	size, err := sheaf.ParseSize(c.Cache)
	if err != nil || size <= 0 {
		return sheaf.Invalid.Errorf("invalid cache size %q", c.Cache).WithField("client.cache").
			WithHint(`write a size with its unit, for example "20GiB"`)
	}
	dst.CacheBytes = int64(size)
	return nil
}

// addUserSources lets an agent that serves only its own user read what that user's other tools read.
func addUserSources(dst *client.Config) {
	dst.Buckets = append(dst.Buckets, s3.UserBuckets())
	for i := range dst.Web {
		dst.Web[i].Private, dst.Web[i].Proxy = true, true
	}
}

// bucket checks the block. Exactly one source of credentials must be set, and its files must be readable at startup.
func (c S3Config) bucket() (s3.Bucket, error) {
	field := fmt.Sprintf("client.s3 %q", c.Pattern)
	invalid := func(msg, hint string) error {
		return sheaf.Invalid.New(msg).WithField(field).WithHint(hint)
	}
	b := s3.Bucket{Pattern: c.Pattern, Endpoint: c.Endpoint, Region: c.Region, PathStyle: c.PathStyle, Anonymous: c.Anonymous,
		Writable: c.Writable, Namespaces: c.Namespaces}
	b.RequesterPays, b.Encryption, b.KMSKey = c.RequesterPays, c.ServerSideEncryption, c.KMSKeyID
	if err := b.Check(); err != nil {
		return b, invalid(err.Msg, err.Hint)
	}
	if _, err := path.Match(c.Pattern, "x"); err != nil || c.Pattern == "" {
		return b, invalid("malformed bucket pattern", `write a name, or "*" for any`)
	}
	sources := 0
	for _, isSet := range []bool{c.Anonymous, c.AccessKey != "" || c.SecretKeyFile != "", c.CredentialsFile != "", len(c.Credentials) > 0} {
		if isSet {
			sources++
		}
	}
	if sources != 1 {
		return b, invalid(fmt.Sprintf("%d credential sources are set", sources),
			"set one: access_key with secret_key_file, credentials_file, credentials, or anonymous = true")
	}
	switch {
	case c.Anonymous:
		return b, nil
	case len(c.Credentials) > 0:
		var err error
		if b.Credentials, err = s3.FindCredentials(c.Credentials, c.Profile); err != nil {
			return b, fmt.Errorf("%s: %w", field, err)
		}
		return b, nil // credentials are fetched on first use
	case c.CredentialsFile != "":
		b.Credentials = s3.CredentialsFile(c.CredentialsFile, c.Profile)
	case c.AccessKey == "" || c.SecretKeyFile == "":
		return b, invalid("access_key and secret_key_file belong together", "set both, or anonymous = true")
	default:
		b.Credentials = s3.SecretKeyFile(c.AccessKey, c.SecretKeyFile)
	}
	// The service that provides a profile's role may be reachable later.
	if _, err := b.Credentials.GetWithContext(nil); err != nil && !isUnavailable(err) {
		return b, sheaf.Invalid.New("read credentials").WithCause(err).WithField(field).WithHint("check the file that the block names")
	}
	return b, nil
}

func isUnavailable(err error) bool {
	e, ok := errors.AsType[*sheaf.Error](err)
	return ok && e.Class == sheaf.Unavailable
}
