package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// headerCallerRegion names the region that a request came from. Package federation sets it, and forwarding keeps it.
	headerCallerRegion = "X-Sheaf-Region"
	// takeAuthorityHint is the remedy for a region whose authoritative one was removed.
	takeAuthorityHint = "to make this region the authoritative one, run `agent cluster init` on each of its servers"
	// authorityTimeout bounds a write in the authoritative region.
	authorityTimeout = 5 * time.Second
)

// ownedByAuthority reports whether the authoritative region must write a policy or namespace. from is the cluster that the
// existing one is from. An object that exists only in this region can be deleted here.
func (a *API) ownedByAuthority(from string, deletes bool) bool {
	authority := a.Server.Snapshot().Authority()
	return a.Server.AuthoritativeRegion() != "" && authority != "" && (!deletes || from == authority)
}

// tokenOwnedByAuthority reports whether the authoritative region must delete a token.
func (a *API) tokenOwnedByAuthority(accessor string) bool {
	snap := a.Server.Snapshot()
	if a.Server.AuthoritativeRegion() == "" || snap.Authority() == "" {
		return false
	}
	t := snap.Token(accessor)
	if t == nil {
		t = snap.Revoked(accessor) // deleted only here
	}
	return t != nil && t.From == snap.Authority()
}

// forwardToAuthority sends a write to the authoritative region, with the caller's token, and reads the response into out.
func (a *API) forwardToAuthority(ctx context.Context, method, path string, body, out any) error {
	who, region := accessFrom(ctx), a.Server.AuthoritativeRegion()
	if who.region != "" {
		return sheaf.Invalid.Errorf("policies, namespaces and global tokens are written in region %q", region).WithField("region").
			WithHint("send the request there: -region " + region)
	}
	unavailable := func(err error, hint string) error {
		return sheaf.Unavailable.Errorf("policies, namespaces and global tokens are written in region %q", region).WithCause(err).
			WithField("region").WithHint(hint)
	}
	if a.Server.HasRemovedAuthority() {
		return sheaf.Conflict.Errorf("region %q, which wrote policies, namespaces and global tokens, was removed", region).
			WithHint(takeAuthorityHint)
	}
	if _, err := a.Regions.To(region); err != nil {
		return unavailable(err, "try again when that region can be reached; local tokens can always be created and deleted")
	}
	var content []byte
	if body != nil {
		var err error
		if content, err = json.Marshal(body); err != nil {
			return fmt.Errorf("encode the request for region %q: %w", region, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, authorityTimeout)
	defer cancel()
	resp, err := a.proxy.CallRegion(ctx, region, method, path, who.secret, nil, content)
	if err != nil {
		return unavailable(err, "the change may have been applied: check before you retry")
	}
	auditEntryFrom(ctx).forwarded = true
	err = resp.Decode(out)
	if remote, ok := errors.AsType[*sheaf.Error](err); ok && remote.Class == sheaf.NoIdentity {
		remote.Hint = fmt.Sprintf(
			"policies, namespaces and global tokens are written in region %q: "+
				"use a global token, or add -region %s and use a token of that region",
			region, region)
	}
	return err
}

// effectivePolicies returns the names of a token's policies that count. A token from another region never gets the permissions
// of a policy that only this region has.
func effectivePolicies(snap *state.Snapshot, t *state.Token) []string {
	if t.From == "" || t.From != snap.Authority() {
		return t.Policies
	}
	var names []string
	for _, name := range t.Policies {
		if p := snap.Policy(name); p != nil && p.From == t.From {
			names = append(names, name)
		}
	}
	return names
}

// getAuthority reports in which region access rules are written, and why this one does not follow it, if it does not.
func (a *API) getAuthority(_ context.Context, _ *struct{}) (*Body[api.ACLAuthority], error) {
	out := api.ACLAuthority{Region: a.Server.AuthoritativeRegion(), Follows: a.Server.Snapshot().Authority() != ""}
	if out.Region == "" {
		out.Region, out.Here = a.Self().Region, true
		if a.Regions != nil {
			out.Region = a.Regions.Name()
		}
		return &Body[api.ACLAuthority]{Body: out}, nil
	}
	p := a.Server.ReplicationProblem()
	if p.Err != nil {
		problem := toProblem(p.Err)
		out.Problem, out.Hint = problem.Detail, problem.Hint
	}
	for _, d := range p.Differences {
		out.Differences = append(out.Differences, api.ACLDifference{Kind: d.Kind, Name: d.Name, Why: d.Reason})
	}
	return &Body[api.ACLAuthority]{Body: out}, nil
}
