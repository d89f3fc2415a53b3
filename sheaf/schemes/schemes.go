// Package schemes is the table of URL schemes for sources. Validation, scheduling and clients all read it.
//
// To add a scheme, write a package in data/source with a function Provide (see source.Provider), add a row to [All], and run
// go generate ./data/source/builtin to link the package. The table cannot import it, because the state machine imports the table.
package schemes

import (
	"net/url"
	"path"
	"slices"
	"strings"
)

// Scheme is a kind of source.
type Scheme struct {
	Name    string
	Example string // a URL for messages
	Package string // the directory in data/source that provides it; "" if the client itself does
	Root    RootKind
	// ReadAs is the scheme whose roots grant read access, if that is another one.
	ReadAs string
	// TaskFiles is set if nodes fetch modules and image archives by this scheme.
	TaskFiles bool
}

// All lists the schemes, in the order of messages.
var All = []Scheme{
	{Name: "file", Example: "file:///data/photos", Root: Directory},
	{Name: "s3", Example: "s3://bucket/prefix/", Package: "s3", Root: BucketPattern, TaskFiles: true},
	{Name: "gs", Example: "gs://bucket/prefix/", Package: "s3", Root: BucketPattern, TaskFiles: true},
	{Name: "https", Example: "https://host/path", Package: "https", Root: HostPattern, TaskFiles: true},
	{Name: "ipfs", Example: "ipfs://CID", Package: "ipfs", Root: Unrestricted, TaskFiles: true},
	{Name: "car", Example: "car:///data/photos.car", Package: "car", Root: Directory, ReadAs: "file", TaskFiles: true},
	{Name: "job", Example: "job://NAME/OUTPUT", Root: Unrestricted},
	{Name: "upload", Example: "upload://NAMESPACE/DIGEST", Root: Unrestricted, TaskFiles: true},
}

// RootKind says what the Root of a node's source means, and so which URLs the node accepts. The zero value accepts none.
type RootKind int

// The kinds of roots.
const (
	Directory     RootKind = iota + 1 // contains the URL's path; the URL has no host
	BucketPattern                     // matches the URL's host, as in path.Match
	HostPattern                       // matches the URL's host, ignoring case and port
	Unrestricted                      // is not used
)

// Lookup returns the scheme with a name, or the zero Scheme.
func Lookup(name string) Scheme {
	if i := slices.IndexFunc(All, func(s Scheme) bool { return s.Name == name }); i >= 0 {
		return All[i]
	}
	return Scheme{}
}

// IsBucket reports whether a URL names a bucket, or something in one.
func IsBucket(rawURL string) bool {
	name, _, isURL := strings.Cut(rawURL, "://")
	return isURL && Lookup(name).Root == BucketPattern
}

// Host returns the host of a URL in the form that [RootKind.Contains] compares.
func (k RootKind) Host(u *url.URL) string {
	if k == HostPattern {
		return strings.ToLower(strings.TrimSuffix(u.Hostname(), "."))
	}
	return u.Host
}

// Contains reports whether a root contains the location with a host and a clean, absolute path.
func (k RootKind) Contains(root, host, file string) bool {
	switch k {
	case Directory:
		root = path.Clean("/" + root)
		return root == "/" || strings.HasPrefix(file, root) && (len(file) == len(root) || file[len(root)] == '/')
	case HostPattern:
		return BucketPattern.Contains(strings.ToLower(root), host, file)
	case BucketPattern:
		ok, err := path.Match(root, host)
		return ok && err == nil
	}
	return k == Unrestricted
}
