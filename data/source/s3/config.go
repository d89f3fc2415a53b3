package s3

import (
	"errors"
	"fmt"
	"path"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/sheaf"
)

// Config configures access to the buckets that match a pattern: with credentials, or anonymously.
type Config struct {
	Pattern         string `hcl:"bucket,label"`                      // as in "logs-*"
	Endpoint        string `hcl:"endpoint,optional"`                 // URL of the service; default: AWS
	Region          string `hcl:"region,optional"`                   // default: the region that the service reports
	PathStyle       bool   `hcl:"path_style,optional"`               // the bucket's name is in the path
	Anonymous       bool   `hcl:"anonymous,optional"`                // requests are not signed
	AccessKey       string `hcl:"access_key,optional" show:"hidden"` // with SecretKeyFile
	SecretKeyFile   string `hcl:"secret_key_file,optional"`          // file that holds only the key
	CredentialsFile string `hcl:"credentials_file,optional"`         // in the form of ~/.aws/credentials
	Profile         string `hcl:"profile,optional"`                  // in CredentialsFile or AWS's own files; "default"
	Writable        bool   `hcl:"writable,optional"`                 // runs may publish results there

	Credentials  []string `hcl:"credentials,optional"`   // sources of credentials, in order
	UserSettings bool     `hcl:"user_settings,optional"` // use the settings of the agent's user, as a command does

	RequesterPays        bool   `hcl:"requester_pays,optional"`         // accept the charges of Requester Pays buckets
	ServerSideEncryption string `hcl:"server_side_encryption,optional"` // of uploads: "AES256", "aws:kms" or "aws:kms:dsse"
	KMSKeyID             string `hcl:"kms_key_id,optional"`             // for "aws:kms"

	Namespaces sheaf.NamespacePatterns `hcl:"namespaces,optional"` // that may use it; default: all

	isUser bool // the block is in buckets.hcl
}

// Bucket checks a block of an agent. Exactly one source of credentials must be set, and its files must be readable at startup.
func (c Config) Bucket() (Bucket, error) {
	field := fmt.Sprintf("client.s3 %q", c.Pattern)
	b := Bucket{Pattern: c.Pattern, Endpoint: c.Endpoint, Region: c.Region, PathStyle: c.PathStyle, Anonymous: c.Anonymous,
		Writable: c.Writable, Namespaces: c.Namespaces, asUser: c.UserSettings}
	b.RequesterPays, b.Encryption, b.KMSKey = c.RequesterPays, c.ServerSideEncryption, c.KMSKeyID
	if err := b.Check(); err != nil {
		return b, err.WithField(field)
	}
	var err error
	b.Credentials, err = c.credentials(field)
	return b, err
}

// credentialSources returns how many sources of credentials the block sets.
func (c Config) credentialSources() int {
	return countTrue(c.Anonymous, c.AccessKey != "" || c.SecretKeyFile != "", c.CredentialsFile != "", len(c.Credentials) > 0,
		c.UserSettings)
}

func countTrue(conditions ...bool) (count int) {
	for _, holds := range conditions {
		if holds {
			count++
		}
	}
	return count
}

// credentials returns those of the block's one source, or nil if it is anonymous.
func (c Config) credentials(field string) (keys *credentials.Credentials, err error) {
	invalid := func(msg, hint string) error { return sheaf.Invalid.New(msg).WithField(field).WithHint(hint) }
	switch sources := c.credentialSources(); {
	case sources != 1:
		return nil, invalid(fmt.Sprintf("%d credential sources are set", sources),
			"set one: access_key with secret_key_file, credentials_file, credentials, or anonymous = true")
	case c.Anonymous, c.UserSettings:
		return nil, nil //nolint:nilnil // requests are not signed, or the user's settings have the credentials
	case len(c.Credentials) > 0:
		if keys, err = findCredentials(c.Credentials, c.Profile, c.isUser); err != nil {
			return nil, fmt.Errorf("%s: %w", field, err)
		}
		return keys, nil // they are fetched on first use
	case c.CredentialsFile != "":
		keys = credentialsFile(c.CredentialsFile, c.Profile, c.isUser)
	case c.AccessKey == "" || c.SecretKeyFile == "":
		return nil, invalid("access_key and secret_key_file belong together", "set both, or anonymous = true")
	default:
		keys = SecretKeyFile(c.AccessKey, c.SecretKeyFile)
	}
	// The service that provides a profile's role may be reachable later.
	if _, err := keys.GetWithContext(nil); err != nil && !isUnavailable(err) {
		return keys, sheaf.Invalid.New("read credentials").WithCause(err).WithField(field).WithHint("check the file that the block names")
	}
	return keys, nil
}

func isPattern(pattern string) bool {
	_, err := path.Match(pattern, "x")
	return err == nil && pattern != ""
}

func isUnavailable(err error) bool {
	e, ok := errors.AsType[*sheaf.Error](err)
	return ok && e.Class == sheaf.Unavailable
}
