package source

import (
	"net/url"
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// TreePath returns the path at which tasks see a location, if it is within an input. The location is an absolute path, or
// a URL as in publish.to. Links in local paths are resolved, as far as the paths exist on this machine.
func TreePath(in sheaf.Input, location string) (string, bool) {
	if rest, ok := strings.CutPrefix(location, "car://"); ok {
		location = "file://" + rest
	}
	store, dir := parseLocation(in.Source)
	targetStore, target := parseLocation(location)
	if store != targetStore || !sheaf.PathWithin(target, dir) {
		return "", false
	}
	return path.Join(in.Mount, strings.TrimPrefix(target, dir)), true
}

// parseLocation returns the scheme and host of a URL, "" for local files, and its clean path.
func parseLocation(location string) (store, clean string) {
	if scheme, rest, ok := strings.Cut(location, "://"); ok && !strings.Contains(scheme, "/") {
		host, rest, _ := strings.Cut(rest, "/")
		if unescaped, err := url.PathUnescape(rest); err == nil {
			rest = unescaped
		}
		location = path.Join("/", rest)
		if scheme != "file" {
			return scheme + "://" + host, location
		}
	}
	return "", filepath.ToSlash(resolveLinks(location))
}

// resolveLinks resolves the links in the part of a path that exists.
func resolveLinks(file string) string {
	if resolved, err := filepath.EvalSymlinks(file); err == nil {
		return resolved
	}
	if dir := filepath.Dir(file); dir != file {
		return filepath.Join(resolveLinks(dir), filepath.Base(file))
	}
	return file
}
