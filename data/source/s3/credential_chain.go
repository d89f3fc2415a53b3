package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/sheaf"
)

// Credential providers, by their names in the configuration.
const (
	Environment  = "environment"   // AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
	Profile      = "profile"       // the configuration files of AWS's own tools
	WebIdentity  = "web_identity"  // the role for the token in AWS_WEB_IDENTITY_TOKEN_FILE
	InstanceRole = "instance_role" // the role of this pod, container or machine

	// containerRole is the part of InstanceRole that needs no consent: the platform has named the address in a variable.
	containerRole = "AWS_CONTAINER_CREDENTIALS"
)

// roleTimeout limits each request for a role's credentials.
const roleTimeout = 10 * time.Second

// credentialChain selects one of the AWS SDK's credential providers. The SDK's own chain has a fixed order and ends at a metadata
// address; this one has the configured order. It skips only providers that are not configured at all, and keeps to the
// first that is.
type credentialChain struct {
	providers []string
	profile   profile
	dial      func(ctx context.Context, network, address string) (net.Conn, error) // nil is the default
	selected  string
	isUser    bool // errors speak to the user of a command, who has no agent
	// unconfigured is set if the last read found no provider that is configured.
	unconfigured bool
}

// unconfiguredError is the reason why a provider has no credentials, if it has not failed.
type unconfiguredError string

func (e unconfiguredError) Error() string { return string(e) }

// findCredentials returns the credentials of the first provider that has any. They are retrieved on first use.
func findCredentials(providers []string, profile string, isUser bool) (*credentials.Credentials, error) {
	if err := checkProviders(providers, Environment, Profile, WebIdentity, InstanceRole); err != nil {
		return nil, err
	}
	return (&credentialChain{providers: providers, profile: sharedProfile(profile), isUser: isUser}).newCredentials(), nil
}

func checkProviders(providers []string, known ...string) error {
	for _, p := range providers {
		if !slices.Contains(known, p) {
			return sheaf.Invalid.Errorf("unknown place %q for credentials", p).WithField("credentials").
				WithHint("known: " + strings.Join(known, ", "))
		}
	}
	return nil
}

// credentialsFile reads a profile from a file in the format of ~/.aws/credentials or ~/.aws/config.
func credentialsFile(path, name string, isUser bool) *credentials.Credentials {
	p := profile{name: cmp.Or(name, os.Getenv("AWS_PROFILE"), "default"), required: true, config: path, credentials: path}
	return (&credentialChain{providers: []string{Profile}, profile: p, isUser: isUser}).newCredentials()
}

func (c *credentialChain) newCredentials() *credentials.Credentials {
	k := &reloadingProvider{read: c.read}
	if slices.Contains(c.providers, Profile) {
		k.files = []string{c.profile.config, c.profile.credentials}
	}
	return credentials.New(k)
}

// read finds the credentials, or reads them again from the provider selected earlier.
func (c *credentialChain) read(credCtx *credentials.CredContext) (credentials.Value, error) {
	ctx := context.Background()
	if credCtx != nil && credCtx.Context != nil {
		ctx = credCtx.Context
	}
	providers := c.providers
	if c.selected != "" {
		providers = []string{c.selected}
	}
	c.unconfigured = false
	var skipped []string
	for _, provider := range providers {
		got, err := c.retrieve(ctx, provider)
		if _, ok := errors.AsType[unconfiguredError](err); ok {
			skipped = append(skipped, fmt.Sprintf("%s: %v", provider, err))
			continue
		}
		if err != nil {
			return credentials.Value{}, c.providerError(provider, err)
		}
		c.selected = provider
		v := credentials.Value{
			AccessKeyID: got.AccessKeyID, SecretAccessKey: got.SecretAccessKey, SessionToken: got.SessionToken,
			SignerType: credentials.SignatureV4,
		}
		if got.CanExpire {
			v.Expiration = got.Expires
		}
		return v, nil
	}
	c.unconfigured = c.selected == ""
	e := sheaf.Denied.New("no credentials found: " + strings.Join(skipped, "; ")).WithHint("provide them in one of these places")
	if !c.isUser {
		e.Field, e.Hint = "client.s3.credentials", e.Hint+", or name another in the client's s3 block"
	}
	return credentials.Value{}, e
}

// providerError returns the error for a provider that is configured but fails to provide credentials.
func (c *credentialChain) providerError(provider string, err error) error {
	e := sheaf.Denied.New("get credentials from " + provider).WithCause(rejectedKeys{err})
	_, unreachable := errors.AsType[*url.Error](err)
	response, responded := errors.AsType[*awshttp.ResponseError](err)
	if unreachable || errors.Is(err, context.DeadlineExceeded) || responded && response.HTTPStatusCode() >= http.StatusInternalServerError {
		e = sheaf.Unavailable.New(e.Msg).WithCause(err)
	}
	if login, ok := errors.AsType[loginError](err); ok && e.Class == sheaf.Denied {
		return e.WithHintf("log in again: %s --profile %s", login.command, login.profile)
	}
	if c.isUser {
		return e.WithHint("check them with `aws sts get-caller-identity`")
	}
	return e.WithField("client.s3.credentials").
		WithHint("repair them, or remove " + provider + " from credentials in the client's s3 block")
}

// retrieve returns the credentials of a provider. It creates the provider each time, to pick up changed files.
func (c *credentialChain) retrieve(ctx context.Context, provider string) (aws.Credentials, error) {
	if provider == Profile {
		return c.fromProfile(ctx)
	}
	env, err := config.NewEnvConfig()
	switch {
	case err != nil:
		return aws.Credentials{}, err
	case provider == Environment && env.Credentials.HasKeys():
		return env.Credentials, nil
	case provider == Environment:
		for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY", "AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY"} {
			if os.Getenv(name) != "" {
				return aws.Credentials{}, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must both be set")
			}
		}
		return aws.Credentials{}, unconfiguredError("AWS_ACCESS_KEY_ID is not set")
	case env.WebIdentityTokenFilePath != "": // also for InstanceRole: it is the role of this pod
		return c.webIdentity(env).Retrieve(ctx)
	case provider == WebIdentity:
		return aws.Credentials{}, unconfiguredError("AWS_WEB_IDENTITY_TOKEN_FILE is not set")
	case env.ContainerCredentialsRelativePath != "" || env.ContainerCredentialsEndpoint != "":
		return c.containerRole(ctx, env)
	case provider == containerRole:
		return aws.Credentials{}, unconfiguredError("no such variable is set")
	}
	return ec2rolecreds.New(c.instanceOptions).Retrieve(ctx)
}

// client returns a client for requests for credentials. They are rare, so it keeps no connections.
func (c *credentialChain) client(proxy bool) *awshttp.BuildableClient {
	return awshttp.NewBuildableClient().WithTimeout(roleTimeout).WithTransportOptions(func(t *http.Transport) {
		t.DisableKeepAlives = true
		if !proxy {
			t.Proxy = nil
		}
		if c.dial != nil {
			t.DialContext = c.dial
		}
	})
}

// webIdentity assumes the role in AWS_ROLE_ARN.
func (c *credentialChain) webIdentity(env config.EnvConfig) aws.CredentialsProvider {
	service := sts.Options{Region: cmp.Or(env.Region, "aws-global"), HTTPClient: c.client(true)}
	if endpoint := os.Getenv("AWS_ENDPOINT_URL_STS"); endpoint != "" {
		service.BaseEndpoint = &endpoint
	}
	return stscreds.NewWebIdentityRoleProvider(sts.New(service), env.RoleARN, stscreds.IdentityTokenFile(env.WebIdentityTokenFilePath),
		func(o *stscreds.WebIdentityRoleOptions) { o.RoleSessionName = env.RoleSessionName })
}

// ecsAddress is the address to which AWS_CONTAINER_CREDENTIALS_RELATIVE_URI is relative.
const ecsAddress = "http://169.254.170.2"

// containerRole gets the role of an ECS task or an EKS pod.
func (c *credentialChain) containerRole(ctx context.Context, env config.EnvConfig) (aws.Credentials, error) {
	endpoint, token := env.ContainerCredentialsEndpoint, env.ContainerAuthorizationToken
	if env.ContainerCredentialsRelativePath != "" {
		endpoint = ecsAddress + env.ContainerCredentialsRelativePath
	}
	if file := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); file != "" {
		data, err := os.ReadFile(file)
		if err != nil {
			return aws.Credentials{}, err
		}
		token = strings.TrimSpace(string(data))
	} else if err := checkContainerEndpoint(ctx, endpoint); err != nil {
		return aws.Credentials{}, err
	}
	return endpointcreds.New(endpoint, c.containerOptions, func(o *endpointcreds.Options) { o.AuthorizationToken = token }).Retrieve(ctx)
}

// checkContainerEndpoint rejects an endpoint from which credentials would cross the network without TLS.
func checkContainerEndpoint(ctx context.Context, endpoint string) error {
	u, err := url.Parse(endpoint)
	if err != nil || u.Scheme == "https" {
		return err
	}
	addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", u.Hostname())
	if slices.ContainsFunc(addresses, func(a netip.Addr) bool { return !a.IsLoopback() && !a.IsLinkLocalUnicast() }) {
		return fmt.Errorf("AWS_CONTAINER_CREDENTIALS_FULL_URI %q is neither on this machine nor https", endpoint)
	}
	return err
}

func (c *credentialChain) containerOptions(o *endpointcreds.Options) { o.HTTPClient = c.client(false) }

func (c *credentialChain) instanceOptions(o *ec2rolecreds.Options) {
	o.Client = imds.New(imds.Options{HTTPClient: c.client(false).Freeze()}) // imds would replace the dialer of a buildable client
}
