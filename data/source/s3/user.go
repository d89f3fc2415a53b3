package s3

import (
	"cmp"
	"os"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// UserBuckets returns read access to all buckets as the user's own AWS tools have it: with their variables or profile, and unsigned if
// the user has no credentials at all. A metadata address is queried only with instanceRole.
func UserBuckets(instanceRole bool) Bucket {
	chain := &credentialChain{providers: []string{Environment, Profile, WebIdentity}, profile: sharedProfile("")}
	if instanceRole {
		chain.providers = append(chain.providers, InstanceRole)
	}
	provider := &optionalProvider{chain: chain,
		reloadingProvider: reloadingProvider{read: chain.read, files: []string{chain.profile.config, chain.profile.credentials}}}
	b := Bucket{Pattern: "*", Credentials: credentials.New(provider), user: true}
	setting := chain.profile.settings()
	b.Endpoint = cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), setting("endpoint_url"))
	if b.Endpoint != "" { // Amazon reports the region of each bucket, which may differ from the user's
		b.PathStyle, b.Region = true, cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), setting("region"))
	}
	return b
}

// settings returns a function that looks up the profile's settings. Reading its credentials reports a file that is invalid.
func (p profile) settings() func(key string) string {
	file, err := ini.LoadSources(ini.LoadOptions{SkipUnrecognizableLines: true, IgnoreInlineComment: true, AllowNestedValues: true},
		p.config)
	return func(key string) string {
		if err != nil {
			return ""
		}
		return cmp.Or(file.Section("profile "+p.name).Key(key).Value(), file.Section(p.name).Key(key).Value())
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
