package s3

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/sheaf-run/agent/sheaf"
)

// Client sends the requests for one bucket.
type Client struct {
	*minio.Client
	Bucket string

	config  Bucket
	google  bool // the service is Google Cloud Storage
	express bool // it is one of Amazon's directory buckets
}

// Location returns the location of a key in the client's bucket.
func (c *Client) Location(key string) Location {
	return Location{Scheme: c.config.Scheme(), Bucket: c.Bucket, Key: key}
}

// IsGoogle reports whether the service is Google Cloud Storage, which has no requests that delete several objects or copy a part.
func (c *Client) IsGoogle() bool { return c.google }

// Encryption describes the encryption that uploads request, or is "". It is equal for equal settings.
func (c *Client) Encryption() string {
	return strings.TrimSpace(c.config.Encryption + " " + c.config.KMSKey)
}

// isGoogle reports whether an endpoint is Google Cloud Storage.
func isGoogle(endpoint *url.URL) bool {
	return strings.HasSuffix(endpoint.Hostname(), ".googleapis.com")
}

// Check rejects options that cannot take effect.
func (b Bucket) Check() *sheaf.Error {
	invalid := func(msg, hint string) *sheaf.Error { return sheaf.Invalid.New(msg).WithHint(hint) }
	algorithms := []string{"AES256", "aws:kms", "aws:kms:dsse"}
	endpoint, err := url.Parse(b.Endpoint)
	switch {
	case !isPattern(b.Pattern):
		return invalid("malformed bucket pattern", `write a name, or "*" for any`)
	case b.Encryption != "" && !slices.Contains(algorithms, b.Encryption):
		return invalid(fmt.Sprintf("unknown server_side_encryption %q", b.Encryption), "known: "+strings.Join(algorithms, ", "))
	case b.KMSKey != "" && !strings.HasPrefix(b.Encryption, "aws:kms"):
		return invalid("kms_key_id needs encryption with KMS", `set server_side_encryption = "aws:kms"`)
	case b.Encryption != "" && !b.Writable:
		return invalid("server_side_encryption applies only to uploads", "set writable = true, or remove it: reading needs no setting")
	case b.RequesterPays && b.Anonymous:
		return invalid("requester_pays needs credentials", "replace anonymous with the credentials of the account that pays")
	case (b.RequesterPays || b.Encryption != "") && err == nil && isGoogle(endpoint):
		return invalid("Google Cloud Storage ignores requester_pays and server_side_encryption", "remove them")
	}
	return nil
}

// expressRegions are the regions with directory buckets that the library supports, by the prefix of their zone IDs.
var expressRegions = map[string]string{
	"use1": "us-east-1", "use2": "us-east-2", "usw2": "us-west-2", "aps1": "ap-south-1", "apne1": "ap-northeast-1",
	"euc1": "eu-central-1", "euw1": "eu-west-1", "eun1": "eu-north-1",
}

// expressRegion returns the region of a directory bucket, whose name ends in --ZONE--x-s3. The service has no query for it.
func expressRegion(bucket string) (string, error) {
	zone := strings.TrimSuffix(bucket, "--x-s3")
	zone = zone[strings.LastIndex(zone, "--")+2:]
	prefix, _, _ := strings.Cut(zone, "-")
	if region := expressRegions[prefix]; region != "" {
		return region, nil
	}
	return "", sheaf.Unsupported.Errorf("directory bucket %q: zone %s is not supported", bucket, zone).WithField("source").
		WithHint("use a general purpose bucket in that region")
}

// connect creates the client for a bucket. It sends no request.
func connect(b Bucket, bucket string) (*Client, error) {
	if b.asUser {
		isInPod := b.IsInPod
		b = userSettings(Location{Scheme: b.Scheme(), Bucket: bucket}, b.Throttle)
		b.IsInPod = isInPod
	}
	if b.invalid != nil {
		return nil, b.invalid
	}
	endpoint := cmp.Or(b.Endpoint, partitionEndpoint(b.Region), defaultEndpoint)
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.Trim(u.Path, "/") != "" {
		e := sheaf.Invalid.Errorf("endpoint %q is not a valid URL", endpoint).WithHint("write https://HOST:PORT")
		if !b.user {
			e.Field = "client." + b.Scheme() + ".endpoint"
		}
		return nil, e
	}
	c := &Client{Bucket: bucket, config: b, google: b.IsGoogle || isGoogle(u),
		express: s3utils.IsS3ExpressBucket(bucket) && s3utils.IsAmazonEndpoint(*u)}
	opts := &minio.Options{
		Creds: b.Credentials, Secure: u.Scheme == "https", Region: b.Region, BucketLookup: minio.BucketLookupDNS, MaxRetries: maxRetries,
	}
	if b.Anonymous {
		opts.Creds = credentials.NewStatic("", "", "", credentials.SignatureAnonymous)
	}
	switch {
	case c.express:
		if opts.Region, err = expressRegion(bucket); err != nil {
			return nil, err
		}
		// Only for this endpoint does the library use the zone's host and signature.
		u.Host, opts.Secure = "s3express-control."+opts.Region+".amazonaws.com", true
	case b.PathStyle || opts.Secure && strings.Contains(bucket, "."): // a certificate for *.HOST does not cover dots
		opts.BucketLookup = minio.BucketLookupPath
	}
	transport, err := b.transport()
	if err != nil {
		return nil, fmt.Errorf("reach bucket %q: %w", bucket, err)
	}
	if c.google || c.express || b.RequesterPays {
		transport = resigner{transport, c}
	}
	opts.Transport = pageReader{transport}
	if c.Client, err = minio.New(u.Host, opts); err != nil {
		return nil, fmt.Errorf("reach bucket %q: %w", bucket, err)
	}
	if s3utils.IsAmazonEndpoint(*u) { // firewalls and private endpoints often cover only the ordinary names
		c.SetS3EnableDualstack(b.dualStack || strings.Contains(u.Host, ".dualstack.") || hasOnlyIPv6())
	}
	return c, nil
}

// partitionEndpoint returns the endpoint of a region that Amazon's global one does not know, or "".
func partitionEndpoint(region string) string {
	switch {
	case strings.HasPrefix(region, "cn-"):
		return "https://s3." + region + ".amazonaws.com.cn"
	case strings.HasPrefix(region, "us-gov-"):
		return "https://s3." + region + ".amazonaws.com"
	}
	return ""
}

// hasOnlyIPv6 reports whether this machine has a route to the Internet for IPv6, and none for IPv4.
var hasOnlyIPv6 = sync.OnceValue(func() bool {
	hasRoute := func(address string) bool {
		conn, err := net.Dial("udp", address) // that sends nothing, and the addresses are reserved for documentation
		return err == nil && conn.Close() == nil
	}
	return !hasRoute("192.0.2.1:443") && hasRoute("[2001:db8::1]:443")
})

// PutOptions returns the options that create an object, in one request or with a multipart upload. The body is not
// signed, since some services reject signed streams: the caller sends a checksum.
func (c *Client) PutOptions(contentType string) minio.PutObjectOptions {
	opts := minio.PutObjectOptions{ContentType: contentType, DisableContentSha256: true}
	if c.config.Encryption != "" {
		opts.ServerSideEncryption = encryption{c.config.Encryption, c.config.KMSKey}
	}
	return opts
}

// encryption is an encrypt.ServerSide. The library has none for dual-layer encryption.
type encryption struct{ algorithm, key string }

// Type implements encrypt.ServerSide.
func (e encryption) Type() encrypt.Type {
	if e.algorithm == "AES256" {
		return encrypt.S3
	}
	return encrypt.KMS
}

// Marshal implements encrypt.ServerSide.
func (e encryption) Marshal(h http.Header) {
	h.Set(encrypt.SseGenericHeader, e.algorithm)
	if e.key != "" {
		h.Set(encrypt.SseKmsKeyID, e.key)
	}
}

// Version returns the value for If-Match with which a PUT replaces only the object of a response.
func (c *Client) Version(info minio.ObjectInfo, response http.Header) string {
	if c.google {
		return cmp.Or(response.Get("X-Goog-Generation"), info.ETag)
	}
	return info.ETag
}
