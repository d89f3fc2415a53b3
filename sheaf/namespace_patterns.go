package sheaf

import (
	"cmp"
	"path"
	"slices"
	"strings"
)

// NamespacePatterns selects namespaces by name. In a pattern, * matches any string. nil selects all.
type NamespacePatterns []string

// Match reports whether a namespace is selected.
func (p NamespacePatterns) Match(namespace string) bool {
	return p == nil || slices.ContainsFunc(p, func(pattern string) bool { return matchNamespace(pattern, namespace) })
}

func matchNamespace(pattern, namespace string) bool {
	ok, _ := path.Match(pattern, cmp.Or(namespace, DefaultNamespace)) // a malformed pattern matches nothing
	return ok
}

// Join returns the patterns as [NodeSource.Namespaces] has them. A slice there would keep programs from comparing sources.
func (p NamespacePatterns) Join() string { return strings.Join(p, ",") }

// Allows reports whether a namespace may use the source.
func (s NodeSource) Allows(namespace string) bool {
	if s.Namespaces == "" {
		return true
	}
	for pattern := range strings.SplitSeq(s.Namespaces, ",") {
		if matchNamespace(pattern, namespace) {
			return true
		}
	}
	return false
}

// Check returns an error if a pattern can match no namespace. field is where the patterns are written.
func (p NamespacePatterns) Check(field string) error {
	for _, pattern := range p {
		if CheckName("namespace", strings.ReplaceAll(pattern, "*", "x")) != nil {
			return Invalid.Errorf("%q is neither a namespace nor a pattern", pattern).WithField(field).
				WithHint(`write one name in each string, as in ["team-a", "lab-*"]`)
		}
	}
	return nil
}
