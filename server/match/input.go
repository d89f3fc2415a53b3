package match

import (
	"cmp"
	"fmt"
	"net/url"
	"path"

	"github.com/sheaf-run/agent/internal/schemes"
	"github.com/sheaf-run/agent/sheaf"
)

// Input is an input of a job, or a file that its task's driver needs, as something that a node must be able to read.
type Input struct {
	Label, Scheme, Host, Path string
}

// Inputs returns the inputs of a job, in order. The input of a reduce has no source: any client gets it from the
// others.
func Inputs(j *sheaf.Job) []Input {
	var inputs []Input
	for _, i := range j.Inputs {
		if i.Source == "" {
			continue
		}
		inputs = append(inputs, newRead(fmt.Sprintf("input %q", i.Name), i.Source))
	}
	return inputs
}

// newRead returns the requirement for reading a URL. A node that may read a file may also read it as a CAR file.
func newRead(label, rawURL string) Input {
	x := newInput(label, rawURL)
	x.Scheme = cmp.Or(schemes.Lookup(x.Scheme).ReadAs, x.Scheme)
	return x
}

func newInput(label, rawURL string) Input {
	x := Input{Label: label}
	if u, err := url.Parse(rawURL); err == nil {
		x.Scheme, x.Host, x.Path = u.Scheme, schemes.Lookup(u.Scheme).Root.Host(u), path.Clean("/"+u.Path)
	}
	return x
}

// CheckDestination returns why a node cannot publish below a URL. The code is empty if it can.
func CheckDestination(n *sheaf.Node, destination string) (Code, string) {
	if _, ok := Destination(n, destination); ok {
		return "", ""
	}
	return NoDestination, fmt.Sprintf("may not write to %s: nothing in its configuration allows it", destination)
}

// Destination returns the writable source of a node that contains a URL.
func Destination(n *sheaf.Node, destination string) (best sheaf.NodeSource, ok bool) {
	return newInput("result", destination).find(n, func(s sheaf.NodeSource) bool { return s.Writable })
}

// Source returns the source from which the node reads the input. If several directories contain a file, it prefers
// a shared one.
func (x Input) Source(n *sheaf.Node) (best sheaf.NodeSource, ok bool) {
	return x.find(n, func(sheaf.NodeSource) bool { return true })
}

func (x Input) find(n *sheaf.Node, filter func(sheaf.NodeSource) bool) (best sheaf.NodeSource, ok bool) {
	for _, s := range n.Sources {
		if s.Scheme != x.Scheme || !filter(s) || !schemes.Lookup(x.Scheme).Root.Contains(s.Root, x.Host, x.Path) {
			continue
		}
		if !ok || s.Shared {
			best, ok = s, true
		}
	}
	return best, ok
}
