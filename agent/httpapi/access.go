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

// recheckEvery is how often the token of a long request is checked again: a stream whose token was deleted, or whose
// policies changed, ends within that time.
const recheckEvery = 5 * time.Second

// never is longer than any request lasts.
const never = 1000 * time.Hour

// access is the rights of a request's caller and the capability that the endpoint needs.
type access struct {
	acl       *acl.ACL
	anonymous bool
	needs     Capability
	secret    string // that the caller presents; "" for none
	region    string // that the request came from; "" for this one
	asked     string // see proxy.HeaderRoute
	forwarded bool   // by another agent
}

type accessKey struct{}

func accessOf(ctx context.Context) access {
	x, _ := ctx.Value(accessKey{}).(access)
	return x
}

// aclOf returns the rights of a request's caller. Handlers omit from their replies everything that these do not allow.
func aclOf(ctx context.Context) *acl.ACL { return accessOf(ctx).acl }

// authorized runs before every endpoint, before a byte of the request's body or parameters is read: it refuses callers
// without the endpoint's capability, stores the caller for aclOf, and cancels the request when the caller loses the
// rights.
func (a *API) authorized(e endpoint) func(huma.Context, func(huma.Context)) {
	return func(hc huma.Context, next func(huma.Context)) {
		ctx, cancel := context.WithCancelCause(hc.Context())
		defer cancel(nil)
		who, secret := &caller{acl: acl.Management, rights: "all"}, tokenOf(hc)
		if a.ACL && e.needs == Anyone {
			who = &caller{} // the endpoint is open to all, so the caller is not identified
		} else if a.ACL {
			var err error
			who, err = a.identify(ctx, secret)
			journeyOf(ctx).by(who)
			if err == nil {
				err = who.permit(e, hc.Query("namespace"))
			}
			if err != nil {
				_, w := humago.Unwrap(hc)
				writeProblem(w, a.log, err)
				return
			}
			defer a.recheck(ctx, secret, who, cancel)()
		}
		next(huma.WithContext(hc, context.WithValue(ctx, accessKey{},
			access{who.acl, who.anonymous, e.needs, secret, hc.Header(callerRegion), hc.Header(proxy.HeaderRoute),
				hc.Header(proxy.HeaderForwardedBy) != ""})))
	}
}

// tokenOf returns the secret that a request presents, or "".
func tokenOf(hc huma.Context) string {
	return tokenIn(hc.Header(api.HeaderToken), hc.Header("Authorization"))
}

func tokenIn(header, authorization string) string {
	if header != "" {
		return header
	}
	kind, t, _ := strings.Cut(authorization, " ")
	if !strings.EqualFold(kind, "bearer") {
		return ""
	}
	return strings.TrimSpace(t)
}

// permit checks as much of a caller's rights as is possible before the handler reads the request.
func (c *caller) permit(e endpoint, namespace string) error {
	if !c.acl.AllowsSomewhere(e.needs) {
		return c.lacks(e.needs, "")
	}
	if e.where == inList && namespace != "" && namespace != "*" && !c.acl.Allows(e.needs, namespace) {
		return c.lacks(e.needs, namespace)
	}
	return nil
}

// lacks returns the error for a caller without a capability. It asks a caller without a token for one.
func (c *caller) lacks(needs Capability, namespace string) error {
	where := ""
	if namespace != "" {
		where = fmt.Sprintf(" in namespace %q", namespace)
	}
	if c.anonymous {
		return sheaf.NoIdentity.Errorf("the request needs a token with %s%s", needs, where).WithField(api.HeaderToken).
			WithHint("set SHEAF_TOKEN or -token; an administrator can create a token with `agent acl token create`")
	}
	return sheaf.Denied.Errorf("the token lacks %s%s", needs, where).WithField(api.HeaderToken).
		WithHint("`agent acl token self` shows what it may do")
}

// allow returns an error if the caller lacks the endpoint's capability in a namespace.
func allow(ctx context.Context, namespace string) error {
	x := accessOf(ctx)
	if x.acl.Allows(x.needs, namespace) {
		return nil
	}
	return (&caller{acl: x.acl, anonymous: x.anonymous}).lacks(x.needs, namespace)
}

// recheck checks a caller's token repeatedly until stop is called, and cancels the request if the caller's rights have
// changed since it began.
func (a *API) recheck(ctx context.Context, secret string, was *caller, cancel context.CancelCauseFunc) (stop func()) {
	var timer *time.Timer
	timer = time.AfterFunc(never, func() {
		now, err := a.identify(ctx, secret)
		var ours *sheaf.Error
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && errors.As(err, &ours) && ours.Class == sheaf.Unavailable && was.fresh():
			// No server answers. The rights learned earlier remain valid for a while.
		case err != nil:
			cancel(err)
			return
		case now.rights != was.rights:
			cancel(sheaf.Denied.New("the token's policies have changed").WithField(api.HeaderToken).WithHint("send the request again"))
			return
		default:
			was = now
		}
		timer.Reset(a.Recheck)
	})
	timer.Reset(a.Recheck) // started only now, because the function above uses the variable
	return func() { timer.Stop() }
}

// because returns why a request failed: the loss of the caller's rights if that cancelled it, else err.
func because(ctx context.Context, err error) error {
	if why := revoked(ctx); why != nil {
		return why
	}
	return err
}

// revoked returns the error that cancelled a request because the caller lost its rights, or nil.
func revoked(ctx context.Context) error {
	var ours *sheaf.Error
	if ctx.Err() != nil && errors.As(context.Cause(ctx), &ours) {
		return ours
	}
	return nil
}

// findRun finds a run among those that the caller may read. It returns an error if the caller may read the run but
// lacks the endpoint's capability.
func (a *API) findRun(ctx context.Context, s *state.Snapshot, namespace, ref string) (*state.Run, error) {
	r, err := findRun(s, namespace, ref, aclOf(ctx))
	if err != nil {
		return nil, err
	}
	journeyOf(ctx).about("run", string(r.ID), r.Job.Namespace)
	if err := allow(ctx, r.Job.Namespace); err != nil {
		return nil, err
	}
	return r, nil
}

// off returns an error if ACLs are disabled, for endpoints that need them.
func (a *API) off() error {
	if a.ACL {
		return nil
	}
	return sheaf.Conflict.New("ACLs are disabled on this agent: everyone has all rights").WithField("acl").
		WithHint("set acl { enabled = true } in the configuration of every agent")
}

// hidden returns the error for something that does not exist or that this caller may not see.
func hidden(what, name, hint string) error {
	return sheaf.NotFound.Errorf("there is no %s %q", what, name).WithField(what).WithHint(hint)
}
