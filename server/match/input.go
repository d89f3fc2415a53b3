package match

import (
	"cmp"
	"fmt"
	"net/url"
	"path"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

// Input is an input of a job, or a file that its task's driver needs, as something that a node must be able to read.
type Input struct {
	Label, Scheme, Host, Path string
	Namespace                 string // of the job
}

// Inputs returns the inputs of a job, in order. The input of a reduce has no source: any client gets it from the
// others.
func Inputs(j *sheaf.Job) []Input {
	var inputs []Input
	for _, i := range j.Inputs {
		if i.Source == "" {
			continue
		}
		inputs = append(inputs, newRead(fmt.Sprintf("input %q", i.Name), i.Source, j.Namespace))
	}
	return inputs
}

// newRead returns the requirement for reading a URL. A node that may read a file may also read it as a CAR file.
func newRead(label, rawURL, namespace string) Input {
	x := newInput(label, rawURL, namespace)
	x.Scheme = cmp.Or(schemes.Lookup(x.Scheme).ReadAs, x.Scheme)
	return x
}

func newInput(label, rawURL, namespace string) Input {
	x := Input{Label: label, Namespace: namespace}
	if u, err := url.Parse(rawURL); err == nil {
		x.Scheme, x.Host, x.Path = u.Scheme, schemes.Lookup(u.Scheme).Root.Host(u), path.Clean("/"+u.Path)
	}
	return x
}

// CheckDestination returns why a node cannot publish below a URL. The code is empty if it can.
func CheckDestination(n *sheaf.Node, destination, namespace string) (Code, string) {
	if _, ok := Destination(n, destination, namespace); ok {
		return "", ""
	}
	if newInput("result", destination, namespace).reserved(n) {
		return NoDestination, fmt.Sprintf("may not write to %s for namespace %q", destination, namespace)
	}
	return NoDestination, fmt.Sprintf("may not write to %s: nothing in its configuration allows it", destination)
}

// Destination returns the writable source of a node that contains a URL.
func Destination(n *sheaf.Node, destination, namespace string) (best sheaf.NodeSource, ok bool) {
	return newInput("result", destination, namespace).find(n, func(s sheaf.NodeSource) bool { return s.Writable })
}

// Source returns the source from which the node reads the input. If several directories contain a file, it prefers
// a shared one.
func (x Input) Source(n *sheaf.Node) (best sheaf.NodeSource, ok bool) {
	return x.find(n, func(sheaf.NodeSource) bool { return true })
}

// IsUnshared reports whether a node reads the input from a directory of its own.
func (x Input) IsUnshared(n *sheaf.Node) bool {
	s, ok := x.Source(n)
	return ok && x.Scheme == "file" && !s.Shared
}

func (x Input) within(s sheaf.NodeSource) bool {
	return s.Scheme == x.Scheme && schemes.Lookup(x.Scheme).Root.Contains(s.Root, x.Host, x.Path)
}

// reserved reports whether a node offers the input to other namespaces.
func (x Input) reserved(n *sheaf.Node) bool {
	return slices.ContainsFunc(n.Sources, func(s sheaf.NodeSource) bool { return x.within(s) && !s.Allows(x.Namespace) })
}

// reservedReason is why a node cannot read a reserved input.
func (x Input) reservedReason() string {
	return fmt.Sprintf("may not read %s for namespace %q: its configuration names other namespaces", x.Label, x.Namespace)
}

func (x Input) find(n *sheaf.Node, filter func(sheaf.NodeSource) bool) (best sheaf.NodeSource, ok bool) {
	for _, s := range n.Sources {
		if !filter(s) || !x.within(s) || !s.Allows(x.Namespace) {
			continue
		}
		if !ok || s.Shared {
			best, ok = s, true
		}
	}
	return best, ok
}
