package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	googleEndpoint = "https://storage.googleapis.com"
	// googleScope is the scope that every kind of credentials accepts. The roles of the account limit what it may do.
	googleScope = "https://www.googleapis.com/auth/cloud-platform"
	googleLogin = "run `gcloud auth application-default login`, or name a service account's key with GOOGLE_APPLICATION_CREDENTIALS"
)

// GoogleConfig configures access to the buckets of Google Cloud Storage that match a pattern.
type GoogleConfig struct {
	Pattern         string   `hcl:"bucket,label"`              // as in "logs-*"
	Endpoint        string   `hcl:"endpoint,optional"`         // URL of the service; default: Google's
	Anonymous       bool     `hcl:"anonymous,optional"`        // requests have no token
	CredentialsFile string   `hcl:"credentials_file,optional"` // Google's JSON, such as the key of a service account
	Credentials     []string `hcl:"credentials,optional"`      // sources of credentials, in order
	UserSettings    bool     `hcl:"user_settings,optional"`    // use the settings of the agent's user, as a command does
	Writable        bool     `hcl:"writable,optional"`         // runs may publish results there

	Namespaces sheaf.NamespacePatterns `hcl:"namespaces,optional"` // that may use it; default: all
}

// Bucket checks a block of an agent. Exactly one source of credentials must be set.
func (c GoogleConfig) Bucket() (Bucket, error) {
	field := fmt.Sprintf("client.gs %q", c.Pattern)
	if sources := c.credentialSources(); sources != 1 {
		return Bucket{}, sheaf.Invalid.Errorf("%d credential sources are set", sources).WithField(field).
			WithHint("set one: credentials_file, credentials, user_settings = true, or anonymous = true")
	}
	return c.bucket(field, false)
}

// userBucket checks a block of buckets.hcl. Without credentials it has the usual ones.
func (c GoogleConfig) userBucket(field string) (Bucket, error) {
	if c.credentialSources() == 0 {
		c.Credentials = withInstanceRole(Environment, Profile)
	}
	b, err := c.bucket(field, true)
	b.asUser, b.Throttle = false, &userThrottle
	if c.Writable || c.Namespaces != nil || c.UserSettings {
		err = errOnlyForAgents(field)
	}
	return b, err
}

func (c GoogleConfig) credentialSources() int {
	return countTrue(c.Anonymous, c.CredentialsFile != "", len(c.Credentials) > 0, c.UserSettings)
}

func (c GoogleConfig) bucket(field string, isUser bool) (Bucket, error) {
	b := Bucket{IsGoogle: true, Pattern: c.Pattern, Endpoint: c.Endpoint, Region: "auto", PathStyle: true, Writable: c.Writable,
		Namespaces: c.Namespaces, asUser: c.UserSettings, user: isUser}
	if emulator := os.Getenv("STORAGE_EMULATOR_HOST"); emulator != "" && (isUser || slices.Contains(c.Credentials, Environment)) {
		if !strings.Contains(emulator, "://") {
			emulator = "http://" + emulator
		}
		b.Endpoint = cmp.Or(b.Endpoint, emulator)
	}
	b.Endpoint = cmp.Or(b.Endpoint, googleEndpoint)
	if err := b.Check(); err != nil {
		return b, err.WithField(field)
	}
	if err := checkProviders(c.Credentials, Environment, Profile, InstanceRole); err != nil {
		return b, fmt.Errorf("%s: %w", field, err)
	}
	if _, err := os.Stat(c.CredentialsFile); c.CredentialsFile != "" && err != nil {
		return b, sheaf.Invalid.New("read credentials").WithCause(err).WithField(field).WithHint("check the file that the block names")
	}
	tokens := googleTokens{config: c, isOptional: isUser || c.Anonymous}
	files := []string{c.CredentialsFile, googleKeyFile(), gcloudFile()}
	b.Credentials = credentials.New(&reloadingProvider{read: tokens.read, files: files})
	return b, nil
}

func googleKeyFile() string { return os.Getenv("GOOGLE_APPLICATION_CREDENTIALS") }

// gcloudFile returns the file that `gcloud auth application-default login` writes.
func gcloudFile() string {
	home, _ := os.UserHomeDir() // without one, only the variable names the directory
	dir := filepath.Join(home, ".config", "gcloud")
	if runtime.GOOS == "windows" {
		dir = filepath.Join(os.Getenv("APPDATA"), "gcloud")
	}
	return filepath.Join(cmp.Or(os.Getenv("CLOUDSDK_CONFIG"), dir), "application_default_credentials.json")
}

// googleTokens gets the tokens of a block. The library's own search would end at a metadata address.
type googleTokens struct {
	config     GoogleConfig
	isOptional bool // without credentials, requests have no token
}

// read returns a new token, as the secret of credentials that sign nothing. [googleTransport] sends it.
func (g googleTokens) read(*credentials.CredContext) (credentials.Value, error) {
	keys := credentials.Value{SignerType: credentials.SignatureAnonymous}
	source, err := g.source()
	if _, isMissing := errors.AsType[unconfiguredError](err); isMissing && g.isOptional {
		return keys, nil
	}
	var token *oauth2.Token
	if err == nil {
		token, err = source.Token()
	}
	if err != nil {
		return keys, tokenError(err)
	}
	keys.AccessKeyID, keys.SecretAccessKey, keys.Expiration = "token", token.AccessToken, token.Expiry
	return keys, nil
}

// source returns the first provider that is configured.
func (g googleTokens) source() (oauth2.TokenSource, error) {
	if g.config.CredentialsFile != "" {
		return tokensOfFile(g.config.CredentialsFile)
	}
	for _, provider := range g.config.Credentials {
		switch _, loginErr := os.Stat(gcloudFile()); {
		case provider == Environment && googleKeyFile() != "":
			return tokensOfFile(googleKeyFile())
		case provider == Profile && loginErr == nil:
			return tokensOfFile(gcloudFile())
		case provider == InstanceRole:
			return google.ComputeTokenSource(""), nil
		}
	}
	return nil, unconfiguredError("there are none")
}

func tokensOfFile(path string) (oauth2.TokenSource, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var file struct{ Type google.CredentialsType }
	if json.Unmarshal(data, &file) != nil { // the error may quote a secret
		return nil, fmt.Errorf("%q is not JSON", path)
	}
	ctx := context.WithValue(context.Background(), oauth2.HTTPClient, &http.Client{Timeout: roleTimeout})
	found, err := google.CredentialsFromJSONWithType(ctx, data, file.Type, googleScope)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return found.TokenSource, nil
}

func tokenError(err error) error {
	_, unreachable := errors.AsType[*url.Error](err)
	if response, ok := errors.AsType[*oauth2.RetrieveError](err); unreachable || ok && response.Response.StatusCode >= 500 {
		return sheaf.Unavailable.New("get Google's credentials").WithCause(err)
	}
	return sheaf.Denied.New("get Google's credentials").WithCause(rejectedKeys{err}).WithHint(googleLogin)
}
