package s3

import (
	"cmp"
	"os"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// UserBuckets returns read access to all buckets as the user's own AWS tools have it: with their variables or profile, and unsigned if
// the user has no credentials at all. A metadata address is queried only if SHEAF_INSTANCE_ROLE is true.
func UserBuckets() Bucket {
	chain := &credentialChain{providers: []string{Environment, Profile, WebIdentity}, profile: sharedProfile("")}
	if instanceRole, _ := strconv.ParseBool(os.Getenv("SHEAF_INSTANCE_ROLE")); instanceRole { // anything else is false
		chain.providers = append(chain.providers, InstanceRole)
	}
	provider := &optionalProvider{chain: chain,
		reloadingProvider: reloadingProvider{read: chain.read, files: []string{chain.profile.config, chain.profile.credentials}}}
	b := Bucket{Pattern: "*", Credentials: credentials.New(provider), user: true}
	setting := chain.profile.settings()
	b.CAFile = cmp.Or(os.Getenv("AWS_CA_BUNDLE"), setting("ca_bundle"))
	b.Endpoint = cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), setting(serviceEndpoint), setting("endpoint_url"))
	if b.Endpoint != "" { // Amazon reports the region of each bucket, which may differ from the user's
		b.PathStyle, b.Region = true, cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), setting("region"))
	}
	return b
}

// serviceEndpoint is the key for the endpoint of S3 in the services section that a profile names.
const serviceEndpoint = "services.s3.endpoint_url"

// settings returns a function that looks up the profile's settings. Reading its credentials reports a file that is invalid.
func (p profile) settings() func(key string) string {
	file, err := ini.LoadSources(ini.LoadOptions{SkipUnrecognizableLines: true, IgnoreInlineComment: true, AllowNestedValues: true},
		p.config)
	if err != nil {
		return func(string) string { return "" }
	}
	own := func(key string) string {
		return cmp.Or(file.Section("profile "+p.name).Key(key).Value(), file.Section(p.name).Key(key).Value())
	}
	return func(key string) string {
		if key != serviceEndpoint {
			return own(key)
		}
		for _, line := range file.Section("services " + own("services")).Key("s3").NestedValues() {
			if name, value, _ := strings.Cut(line, "="); strings.TrimSpace(name) == "endpoint_url" {
				return strings.TrimSpace(value)
			}
		}
		return ""
	}
}

// optionalProvider leaves requests unsigned while no provider of its chain is configured.
type optionalProvider struct {
	reloadingProvider
	chain *credentialChain
}

// RetrieveWithCredContext returns the credentials, if there are any.
func (p *optionalProvider) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	state := filesState(p.files)
	v, err := p.reloadingProvider.RetrieveWithCredContext(c)
	if err != nil && p.chain.unconfigured {
		p.fileState = state
		return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
	}
	return v, err
}

// Retrieve is RetrieveWithCredContext without a context.
func (p *optionalProvider) Retrieve() (credentials.Value, error) {
	return p.RetrieveWithCredContext(nil)
}
