// Package acl decides which requests are allowed. It has the capabilities, the policy language that grants them, and
// an immutable ACL built from policies. It is pure: the state knows the policies of a token, and the HTTP layer
// identifies the caller.
package acl

import (
	"slices"
	"strings"
)

// Capability is a right that a caller needs to use an endpoint.
type Capability string

// The global capabilities. Anyone needs no token; only a management token grants ManageACL.
const (
	Anyone           Capability = "anyone"
	ReadNodes        Capability = "read-nodes"
	WriteNodes       Capability = "write-nodes" // drain, eligibility, purge
	ReadAgent        Capability = "read-agent"  // members, metrics, an agent's own log
	WriteAgent       Capability = "write-agent" // join, leave, reload
	ReadOperator     Capability = "read-operator"
	Operate          Capability = "operate" // raft, autopilot, the gossip keyring
	ManageNamespaces Capability = "manage-namespaces"
	ManageACL        Capability = "manage-acl"
)

// The capabilities that are granted in a namespace.
const (
	ReadJobs      Capability = "read-jobs"
	ReadOutputs   Capability = "read-outputs"   // results, records, files and logs
	SubmitJobs    Capability = "submit-jobs"    // submit, stop, retry, change and delete runs
	PreviewFiles  Capability = "preview-files"  // lists files on clients
	ReadSecrets   Capability = "read-secrets"   // their names, never their values
	ManageSecrets Capability = "manage-secrets" // put and delete them
)

// Global lists the capabilities that do not depend on a namespace, weakest first.
var Global = []Capability{ReadNodes, WriteNodes, ReadAgent, WriteAgent, ReadOperator, Operate, ManageNamespaces, ManageACL}

// Namespaced lists the capabilities that are granted in a namespace, weakest first.
var Namespaced = []Capability{ReadJobs, ReadOutputs, SubmitJobs, PreviewFiles, ReadSecrets, ManageSecrets}

// InNamespace reports whether a capability is granted in a namespace and not globally.
func (c Capability) InNamespace() bool { return slices.Contains(Namespaced, c) }

// ACL holds the permissions of a caller. It is immutable; nil allows only Anyone.
type ACL struct {
	management bool
	global     map[Capability]bool
	rules      []rule // for namespaces, most specific first
}

// rule holds the permissions in the namespaces that match a pattern.
type rule struct {
	pattern string
	deny    bool
	grants  map[Capability]bool

	denyExec bool // no tasks of drivers that run as a user of the node
}

// Management allows everything. Every caller has it if ACLs are disabled.
var Management = &ACL{management: true}

// Allows reports whether the caller has a capability. namespace matters only for capabilities that are granted in one.
func (a *ACL) Allows(c Capability, namespace string) bool {
	switch {
	case c == Anyone:
		return true
	case a == nil:
		return false
	case a.management:
		return true
	case !c.InNamespace():
		return a.global[c]
	}
	for _, r := range a.rules {
		if match(r.pattern, namespace) {
			return !r.deny && r.grants[c]
		}
	}
	return false
}

// DeniesExec reports whether the caller must not run programs in a namespace with the drivers exec and apptainer.
func (a *ACL) DeniesExec(namespace string) bool {
	if a == nil {
		return true
	}
	i := slices.IndexFunc(a.rules, func(r rule) bool { return match(r.pattern, namespace) })
	return i >= 0 && a.rules[i].denyExec
}

// AllowsSomewhere reports whether the caller has a capability globally or in any namespace, even one that does not
// exist.
func (a *ACL) AllowsSomewhere(c Capability) bool {
	if !c.InNamespace() || a == nil || a.management {
		return a.Allows(c, "")
	}
	return slices.ContainsFunc(a.rules, func(r rule) bool { return !r.deny && r.grants[c] })
}

// CanSee reports whether the caller may know that a namespace exists, because it has some capability there.
func (a *ACL) CanSee(namespace string) bool {
	return slices.ContainsFunc(Namespaced, func(c Capability) bool { return a.Allows(c, namespace) })
}

// IsManagement reports whether the ACL allows everything.
func (a *ACL) IsManagement() bool { return a != nil && a.management }

// match reports whether a name matches a pattern, in which * matches any string.
func match(pattern, name string) bool {
	head, rest, glob := strings.Cut(pattern, "*")
	if !glob {
		return pattern == name
	}
	if !strings.HasPrefix(name, head) {
		return false
	}
	name = name[len(head):]
	for {
		var middle string
		middle, rest, glob = strings.Cut(rest, "*")
		if !glob {
			return strings.HasSuffix(name, middle)
		}
		i := strings.Index(name, middle)
		if i < 0 {
			return false
		}
		name = name[i+len(middle):]
	}
}
