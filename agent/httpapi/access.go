package httpapi

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// defaultRecheckInterval is how often the token of a long request is checked again: a stream whose token was deleted, or whose
// policies changed, ends within that time.
const defaultRecheckInterval = 5 * time.Second

// farFuture is longer than any request lasts.
const farFuture = 1000 * time.Hour

// access is the permissions of a request's caller and the capability that the endpoint needs.
type access struct {
	acl        *acl.ACL
	anonymous  bool
	capability Capability
	secret     string // the token that the caller presents; "" for none
	region     string // that the request came from; "" for this one
	route      string // see proxy.HeaderRoute
	forwarded  bool   // by another agent
}

type accessKey struct{}

func accessFrom(ctx context.Context) access {
	acc, _ := ctx.Value(accessKey{}).(access)
	return acc
}

// aclFrom returns the permissions of a request's caller. Handlers omit from their replies everything that these do not allow.
func aclFrom(ctx context.Context) *acl.ACL { return accessFrom(ctx).acl }

// authorize runs before every endpoint, before a byte of the request's body or parameters is read: it rejects callers
// without the endpoint's capability, stores the caller for aclFrom, and cancels the request when the caller loses the
// permissions.
func (a *API) authorize(e endpoint) func(huma.Context, func(huma.Context)) {
	return func(hc huma.Context, next func(huma.Context)) {
		ctx, cancel := context.WithCancelCause(hc.Context())
		defer cancel(nil)
		who, secret := &caller{acl: acl.Management, policyKey: "all"}, requestToken(hc)
		if a.ACL && e.capability == Anyone {
			who = &caller{} // the endpoint is open to all, so the caller is not identified
		} else if a.ACL {
			var err error
			who, err = a.identify(ctx, secret)
			auditEntryFrom(ctx).setCaller(who)
			if err == nil {
				err = who.checkEndpoint(e, hc.Query("namespace"))
			}
			if err != nil {
				_, w := humago.Unwrap(hc)
				writeProblem(w, a.log, err)
				return
			}
			hideQueries(ctx, !who.acl.IsManagement())
			defer a.recheck(ctx, secret, who, cancel)()
		}
		next(huma.WithContext(hc, context.WithValue(ctx, accessKey{},
			access{who.acl, who.anonymous, e.capability, secret, hc.Header(headerCallerRegion), hc.Header(proxy.HeaderRoute),
				hc.Header(proxy.HeaderForwardedBy) != ""})))
	}
}

// requestToken returns the secret that a request presents, or "".
func requestToken(hc huma.Context) string {
	return parseToken(hc.Header(api.HeaderToken), hc.Header("Authorization"))
}

func parseToken(header, authorization string) string {
	if header != "" {
		return header
	}
	kind, t, _ := strings.Cut(authorization, " ")
	if !strings.EqualFold(kind, "bearer") {
		return ""
	}
	return strings.TrimSpace(t)
}

// checkEndpoint checks as much of a caller's permissions as is possible before the handler reads the request.
func (c *caller) checkEndpoint(e endpoint, namespace string) error {
	if !c.acl.AllowsSomewhere(e.capability) {
		return c.missingCapabilityError(e.capability, "")
	}
	if e.scope == scopeList && namespace != "" && namespace != "*" && !c.acl.Allows(e.capability, namespace) {
		return c.missingCapabilityError(e.capability, namespace)
	}
	return nil
}

// missingCapabilityError returns the error for a caller without a capability. An anonymous caller gets 401.
func (c *caller) missingCapabilityError(capability Capability, namespace string) error {
	suffix := ""
	if namespace != "" {
		suffix = fmt.Sprintf(" in namespace %q", namespace)
	}
	if c.anonymous {
		return sheaf.NoIdentity.Errorf("the request needs a token with %s%s", capability, suffix).WithField(api.HeaderToken).
			WithHint("run `agent login`, or set SHEAF_TOKEN or -token; an administrator can create a token with `agent acl token create`")
	}
	return sheaf.Denied.Errorf("the token lacks %s%s", capability, suffix).WithField(api.HeaderToken).
		WithHint("`agent acl token self` shows what it may do")
}

// checkNamespace returns an error if the caller lacks the endpoint's capability in a namespace.
func checkNamespace(ctx context.Context, namespace string) error {
	acc := accessFrom(ctx)
	if acc.acl.Allows(acc.capability, namespace) {
		return nil
	}
	return (&caller{acl: acc.acl, anonymous: acc.anonymous}).missingCapabilityError(acc.capability, namespace)
}

// recheck checks a caller's token repeatedly until stop is called, and cancels the request if the caller's permissions have
// changed since it began.
func (a *API) recheck(ctx context.Context, secret string, previous *caller, cancel context.CancelCauseFunc) (stop func()) {
	var timer *time.Timer
	timer = time.AfterFunc(farFuture, func() {
		current, err := a.identify(ctx, secret)
		var domainErr *sheaf.Error
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && errors.As(err, &domainErr) && domainErr.Class == sheaf.Unavailable && previous.fresh():
			// No server responds. The permissions learned earlier remain valid for a while.
		case err != nil:
			cancel(err)
			return
		case current.policyKey != previous.policyKey:
			cancel(sheaf.Denied.New("the token's policies have changed").WithField(api.HeaderToken).WithHint("send the request again"))
			return
		default:
			previous = current
		}
		timer.Reset(a.Recheck)
	})
	timer.Reset(a.Recheck) // started only now, because the function above uses the variable
	return func() { timer.Stop() }
}

// revokedOr returns why a request failed: the loss of the caller's permissions if that cancelled it, else err.
func revokedOr(ctx context.Context, err error) error {
	if cause := revocationError(ctx); cause != nil {
		return cause
	}
	return err
}

// revocationError returns the error that cancelled a request because the caller lost its permissions, or nil.
func revocationError(ctx context.Context) error {
	var domainErr *sheaf.Error
	if ctx.Err() != nil && errors.As(context.Cause(ctx), &domainErr) {
		return domainErr
	}
	return nil
}

// findRun finds a run among those that the caller may read. It returns an error if the caller may read the run but
// lacks the endpoint's capability.
func (a *API) findRun(ctx context.Context, s *state.Snapshot, namespace, ref string) (*state.Run, error) {
	r, err := findRun(s, namespace, ref, aclFrom(ctx))
	if err != nil {
		return nil, err
	}
	auditEntryFrom(ctx).setObject("run", string(r.ID), r.Job.Namespace)
	limitToNamespace(ctx, r.Job.Namespace)
	if err := checkNamespace(ctx, r.Job.Namespace); err != nil {
		return nil, err
	}
	return r, nil
}

// requireACLs returns an error if ACLs are disabled, for endpoints that need them.
func (a *API) requireACLs() error {
	if a.ACL {
		return nil
	}
	return sheaf.Conflict.New("ACLs are disabled on this agent: everyone has all permissions").WithField("acl").
		WithHint("set acl { enabled = true } in the configuration of every agent")
}

// notFoundError returns the error for something that does not exist or that this caller may not see.
func notFoundError(kind, name, hint string) error {
	return sheaf.NotFound.Errorf("there is no %s %q", kind, name).WithField(kind).WithHint(hint)
}
