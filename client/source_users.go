package client

import (
	"maps"
	"net/url"

	"github.com/sheaf-run/agent/client/users"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// withUsers restricts the local files of each namespace to those that its user may read, whatever the driver. table may be nil.
func withUsers(all source.Config, table *users.Table) source.Config {
	if table == nil {
		return all
	}
	return source.Config{PerNamespace: func(namespace string) source.Config {
		part := all.For(namespace)
		part.User = func() (uint32, error) { return table.ID(namespace) }
		if open := part.Others["car"]; open != nil {
			part.Others = maps.Clone(part.Others)
			part.Others["car"] = func(rawURL string) (source.Source, error) {
				if err := checkArchive(rawURL, part); err != nil {
					return nil, err
				}
				return open(rawURL)
			}
		}
		return part
	}}
}

// checkArchive returns an error if the local file that a URL names may not be read. Other errors are left to its opener.
func checkArchive(rawURL string, cfg source.Config) error {
	if u, err := url.Parse(rawURL); err == nil {
		if file, err := source.Open(sheaf.FileURL(u.Path), cfg); err == nil {
			return file.Close()
		} else if sheaf.ClassOf(err) == sheaf.Denied {
			return err
		}
	}
	return nil
}
