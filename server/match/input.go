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
	What, Scheme, Host, Path string
}

// Inputs returns the inputs of a job, in order. The input of a reduce has no source: any client gets it from the
// others.
func Inputs(j *sheaf.Job) []Input {
	var in []Input
	for _, i := range j.Inputs {
		if i.Source == "" {
			continue
		}
		in = append(in, readOf(fmt.Sprintf("input %q", i.Name), i.Source))
	}
	return in
}

// readOf returns the requirement for reading a URL. A node that may read a file may also read it as a CAR file.
func readOf(what, rawURL string) Input {
	x := inputOf(what, rawURL)
	x.Scheme = cmp.Or(schemes.Lookup(x.Scheme).ReadAs, x.Scheme)
	return x
}

func inputOf(what, rawURL string) Input {
	x := Input{What: what}
	if u, err := url.Parse(rawURL); err == nil {
		x.Scheme, x.Host, x.Path = u.Scheme, schemes.Lookup(u.Scheme).Root.Host(u), path.Clean("/"+u.Path)
	}
	return x
}

// LacksPlace says why a node cannot publish below a URL. The code is empty if it can.
func LacksPlace(n *sheaf.Node, to string) (Code, string) {
	if _, ok := PlaceOf(n, to); ok {
		return "", ""
	}
	return NoPlace, fmt.Sprintf("may not write to %s: nothing in its configuration allows it", to)
}

// PlaceOf returns the writable source of a node that contains a URL.
func PlaceOf(n *sheaf.Node, to string) (best sheaf.NodeSource, ok bool) {
	return inputOf("result", to).find(n, func(s sheaf.NodeSource) bool { return s.Writable })
}

// SourceOf returns the source from which the node reads the input. If several directories contain a file, it prefers
// a shared one.
func (x Input) SourceOf(n *sheaf.Node) (best sheaf.NodeSource, ok bool) {
	return x.find(n, func(sheaf.NodeSource) bool { return true })
}

func (x Input) find(n *sheaf.Node, does func(sheaf.NodeSource) bool) (best sheaf.NodeSource, ok bool) {
	for _, s := range n.Sources {
		if s.Scheme != x.Scheme || !does(s) || !schemes.Lookup(x.Scheme).Root.Contains(s.Root, x.Host, x.Path) {
			continue
		}
		if !ok || s.Shared {
			best, ok = s, true
		}
	}
	return best, ok
}
