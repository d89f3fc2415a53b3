//go:build linux

package agent

import (
	"github.com/sheaf-run/agent/client"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// sources adds the configured remote sources (S3, HTTPS, IPFS) and their cache to the client's configuration.
func (c *ClientConfig) sources(dst *client.Config) error {
	for _, b := range c.S3 {
		bucket, err := b.Bucket()
		if err != nil {
			return err
		}
		dst.Buckets = append(dst.Buckets, bucket)
	}
	for _, b := range c.GS {
		bucket, err := b.Bucket()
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
func addUserSources(dst *client.Config, isWritable bool) {
	for _, b := range s3.UserBuckets() {
		b.Writable = isWritable
		dst.Buckets = append(dst.Buckets, b)
	}
	dst.UserGateways = true
	for i := range dst.Web {
		dst.Web[i].Private, dst.Web[i].Proxy = true, true
	}
}

// followsOwnLinks returns [client.Config.FollowsLink] for an agent that serves only its own user.
func followsOwnLinks(projectDir string) func(input, target string) bool {
	return func(input, target string) bool { return ignore.CheckLink(input, target, projectDir) == "" }
}
