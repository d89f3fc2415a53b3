package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxListedNamespaces is how many namespaces an error lists.
const maxListedNamespaces = 10

func watchNamespaces(s *state.Snapshot) (uint64, <-chan struct{}) {
	return s.Index(), s.WatchNamespaces()
}

func toAPINamespace(n *state.Namespace) sheaf.Namespace {
	return sheaf.Namespace{Name: n.Name, Description: n.Description, Modified: n.Modified, Closed: n.Closed}
}

func (a *API) listNamespaces(ctx context.Context, in *struct {
	ReadParams
	PageParams
}) (*Body[[]sheaf.Namespace], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchNamespaces)
	if err != nil {
		return nil, err
	}
	callerACL := aclFrom(ctx)
	rows := func(yield func(sheaf.Namespace) bool) {
		for n := range snap.Namespaces() {
			if callerACL.CanSee(n.Name) && !yield(toAPINamespace(n)) {
				return
			}
		}
	}
	page, next, err := Page(ctx, in.PageParams, rows, func(n sheaf.Namespace) string { return n.Name })
	headers.NextToken = next
	return &Body[[]sheaf.Namespace]{headers, page}, err
}

// NamespaceParams name a namespace.
type NamespaceParams struct {
	Namespace string `path:"namespace" maxLength:"64"`
}

func (a *API) getNamespace(ctx context.Context, in *struct {
	NamespaceParams
	ReadParams
}) (*Body[sheaf.Namespace], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchNamespaces)
	if err != nil {
		return nil, err
	}
	n := snap.Namespace(in.Namespace)
	if n == nil || !aclFrom(ctx).CanSee(in.Namespace) {
		return nil, a.unknownNamespaceError(ctx, snap, in.Namespace)
	}
	return &Body[sheaf.Namespace]{headers, toAPINamespace(n)}, nil
}

func (a *API) putNamespace(ctx context.Context, in *struct {
	NamespaceParams
	Body api.NamespaceRequest
}) (*Body[api.Changed], error) {
	if a.ownedByAuthority("", false) {
		out := new(Body[api.Changed])
		return out, a.forwardToAuthority(ctx, http.MethodPut, "/v1/namespace/"+url.PathEscape(in.Namespace), in.Body, &out.Body)
	}
	index, err := a.Server.PutNamespace(ctx, sheaf.Namespace{Name: in.Namespace, Description: in.Body.Description})
	return &Body[api.Changed]{Body: api.Changed{Index: index}}, err
}

func (a *API) deleteNamespace(ctx context.Context, in *NamespaceParams) (*struct{}, error) {
	from := a.Server.Snapshot().Authority() // a namespace that is not here may be there
	if n := a.Server.Snapshot().Namespace(in.Namespace); n != nil && n.Closed {
		from = ""
	} else if n != nil {
		from = n.From
	}
	if a.ownedByAuthority(from, true) {
		return nil, a.forwardToAuthority(ctx, http.MethodDelete, "/v1/namespace/"+url.PathEscape(in.Namespace), nil, nil)
	}
	_, err := a.Server.DeleteNamespace(ctx, in.Namespace)
	return nil, err
}

// unknownNamespaceError returns the error for a namespace that does not exist, or that the caller may not read. In that case it is the same
// whether the namespace exists or not. It lists those that the caller may see.
func (a *API) unknownNamespaceError(ctx context.Context, snap *state.Snapshot, name string) error {
	var known []string
	for n := range snap.Namespaces() {
		if aclFrom(ctx).CanSee(n.Name) {
			known = append(known, n.Name)
		}
	}
	if len(known) > maxListedNamespaces {
		known = append(known[:maxListedNamespaces], fmt.Sprintf("and %d more", len(known)-maxListedNamespaces))
	}
	if checkNamespace(ctx, name) != nil {
		return sheaf.NotFound.Errorf("there is no namespace %q that the token may read", name).WithField("namespace").
			WithHint("known: " + cmp.Or(strings.Join(known, ", "), "none") + "; `agent acl token self` shows what the token may do")
	}
	return sheaf.NotFound.Errorf("there is no namespace %q", name).WithField("namespace").
		WithHint("known: " + strings.Join(known, ", ") + "; `agent namespace apply` creates one")
}

// checkJobNamespace checks that a submitted job's namespace exists and that the caller may use the endpoint in it.
func (a *API) checkJobNamespace(ctx context.Context, job *sheaf.Job) error {
	name := orDefault(job.Namespace)
	if err := checkNamespace(ctx, name); err != nil {
		return err
	}
	if snap := a.Server.Snapshot(); snap.Namespace(name) == nil {
		return a.unknownNamespaceError(ctx, snap, name)
	}
	return checkDrivers(ctx, job)
}

func orDefault(namespace string) string { return cmp.Or(namespace, sheaf.DefaultNamespace) }
