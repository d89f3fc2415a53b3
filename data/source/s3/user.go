package s3

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/hcl/v2/hclsimple"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"

	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/sheaf"
)

// userThrottle is shared by all requests of this process with the user's settings.
var userThrottle httpio.Throttle

// UserBuckets returns read access to all buckets: by the blocks of the user's buckets.hcl, and otherwise as the user's own tools of AWS
// and Google have it. If the file is invalid, opening any bucket fails, so that commands without buckets still work.
func UserBuckets() (buckets []Bucket) {
	file, name, err := readUserFile()
	if err != nil {
		return []Bucket{{Pattern: "*", invalid: err}, {IsGoogle: true, Pattern: "*", invalid: err}}
	}
	add := func(b Bucket, err error) {
		if b.invalid = err; !isPattern(b.Pattern) { // nobody knows which buckets it is for
			b.Pattern = "*"
		}
		buckets = append(buckets, b)
	}
	for _, c := range file.S3 {
		add(c.userBucket(fmt.Sprintf("%s: s3 %q", name, c.Pattern)))
	}
	add(defaultBucket(), nil)
	for _, c := range append(file.Google, GoogleConfig{Pattern: "*"}) {
		add(c.userBucket(fmt.Sprintf("%s: gs %q", name, c.Pattern)))
	}
	return buckets
}

// processUserBuckets is read once, so that the blocks with user_settings share their credentials.
var processUserBuckets = sync.OnceValue(UserBuckets)

// userSettings returns the user's access to a bucket.
func userSettings(l Location, throttle *httpio.Throttle) Bucket {
	all := processUserBuckets()
	b := all[slices.IndexFunc(all, func(b Bucket) bool { return b.matches(l) })] // the last of each scheme matches any
	b.Throttle = cmp.Or(throttle, b.Throttle)
	return b
}

// userFile is buckets.hcl.
type userFile struct {
	S3     []Config       `hcl:"s3,block"`
	Google []GoogleConfig `hcl:"gs,block"`
}

// readUserFile returns buckets.hcl, and its path.
func readUserFile() (file userFile, name string, err error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return file, "", nil //nolint:nilerr // without a home, there is no file
	}
	name = filepath.Join(dir, "sheaf", "buckets.hcl")
	if _, err := os.Lstat(name); err != nil { // a home that this user cannot enter has none either
		return file, name, nil //nolint:nilerr // see above
	}
	data, err := os.ReadFile(name)
	if err == nil {
		err = hclsimple.Decode(name, textfile.Decode(data), nil, &file)
	}
	if err != nil {
		return file, name, sheaf.Invalid.New("read the settings of buckets").WithCause(err).WithHint("correct the file, or remove it")
	}
	return file, name, nil
}

// userBucket checks a block of buckets.hcl. What it omits comes from its profile alone, or without one from [defaultBucket].
func (c Config) userBucket(field string) (b Bucket, err error) {
	if b = defaultBucket(); c.Profile != "" {
		p := sharedProfile(c.Profile)
		if c.CredentialsFile != "" {
			p.config, p.credentials = c.CredentialsFile, c.CredentialsFile
		}
		b = p.bucket(func(string) string { return "" }, c.Endpoint)
		b.Credentials = (&credentialChain{providers: withInstanceRole(Profile, containerRole), profile: p, selected: Profile,
			isUser: true}).
			newCredentials()
	} else if c.Endpoint != "" {
		keys := b.Credentials
		b = sharedProfile("").bucket(os.Getenv, c.Endpoint)
		b.Credentials = keys
	}
	b.Pattern, b.Region, b.PathStyle, b.Anonymous = c.Pattern, cmp.Or(c.Region, b.Region), c.PathStyle || b.PathStyle, c.Anonymous
	b.RequesterPays, b.Encryption, b.KMSKey = c.RequesterPays, c.ServerSideEncryption, c.KMSKeyID
	if c.Writable || c.Namespaces != nil || c.UserSettings {
		return b, errOnlyForAgents(field)
	}
	asWriter := b
	asWriter.Writable = true
	if err := asWriter.Check(); err != nil {
		return b, err.WithField(field)
	}
	if c.credentialSources() > 0 {
		c.isUser = true
		b.Credentials, err = c.credentials(field)
	}
	return b, err
}

func errOnlyForAgents(field string) error {
	return sheaf.Invalid.New("user_settings, writable and namespaces are only for the configuration of an agent").WithField(field).
		WithHint("remove them: your credentials decide what you may write")
}

// withInstanceRole adds the provider that queries a metadata address only if SHEAF_INSTANCE_ROLE is true.
func withInstanceRole(providers ...string) []string {
	if isAllowed, _ := strconv.ParseBool(os.Getenv("SHEAF_INSTANCE_ROLE")); isAllowed { // anything else is false
		return append(providers, InstanceRole)
	}
	return providers
}

// defaultBucket returns the access of the user's own AWS tools: with their variables or profile, and unsigned if the user has no
// credentials at all.
func defaultBucket() Bucket {
	chain := &credentialChain{providers: withInstanceRole(Environment, Profile, WebIdentity, containerRole), profile: sharedProfile(""),
		isUser: true}
	b := chain.profile.bucket(os.Getenv, "")
	b.Credentials = credentials.New(&optionalProvider{chain: chain,
		reloadingProvider: reloadingProvider{read: chain.read, files: []string{chain.profile.config, chain.profile.credentials}}})
	return b
}

// bucket returns the settings of a profile, without credentials. Variables override them, and so does an endpoint other than "".
func (p profile) bucket(getenv func(string) string, endpoint string) Bucket {
	own := p.readSettings()
	b := Bucket{Pattern: "*", Throttle: &userThrottle, user: true}
	b.CAFile = cmp.Or(getenv("AWS_CA_BUNDLE"), own.value("ca_bundle"))
	b.Endpoint = cmp.Or(endpoint, getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL"),
		own.nested([]string{"services " + own.value("services")}, "endpoint_url"), own.value("endpoint_url"))
	b.dualStack, _ = strconv.ParseBool(cmp.Or(getenv("AWS_USE_DUALSTACK_ENDPOINT"), own.nested(own.sections, "use_dualstack_endpoint"),
		own.value("use_dualstack_endpoint"))) // anything else is false
	style := own.nested(own.sections, "addressing_style")
	b.PathStyle = style == "path" || b.Endpoint != "" && (style != "virtual" || hasIPAddress(b.Endpoint))
	// Amazon reports the region of each bucket, which may differ from the user's.
	region := cmp.Or(getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION"), own.value("region"))
	if b.Endpoint != "" || partitionEndpoint(region) != "" {
		b.Region = region
	}
	return b
}

func hasIPAddress(endpoint string) bool {
	u, err := url.Parse(endpoint)
	return err == nil && net.ParseIP(u.Hostname()) != nil
}

// profileSettings are the sections of a profile in its files. The credentials file comes first.
type profileSettings struct {
	files    []*ini.File
	sections []string
}

// readSettings leaves out a file that is invalid. Reading the credentials reports it.
func (p profile) readSettings() profileSettings {
	s := profileSettings{sections: []string{"profile " + p.name, p.name}}
	for _, name := range []string{p.credentials, p.config} {
		options := ini.LoadOptions{SkipUnrecognizableLines: true, IgnoreInlineComment: true, AllowNestedValues: true}
		if file, err := ini.LoadSources(options, name); err == nil {
			s.files = append(s.files, file)
		}
	}
	return s
}

func (s profileSettings) value(key string) (value string) {
	for _, file := range s.files {
		for _, section := range s.sections {
			value = cmp.Or(value, file.Section(section).Key(key).Value())
		}
	}
	return value
}

// nested returns a setting below the key s3 of some sections.
func (s profileSettings) nested(sections []string, key string) string {
	for _, file := range s.files {
		for _, section := range sections {
			for _, line := range file.Section(section).Key("s3").NestedValues() {
				if name, value, _ := strings.Cut(line, "="); strings.TrimSpace(name) == key {
					return strings.TrimSpace(value)
				}
			}
		}
	}
	return ""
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
