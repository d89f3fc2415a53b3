package stage

import (
	"context"

	"github.com/sheaf-run/agent/data/source"
)

// hasUser reports whether the input is read for a user with fewer permissions than the agent.
func (in Input) hasUser() bool {
	r, ok := in.Source.(source.Restricted)
	return ok && r.HasUser()
}

// checkFile returns an error if the input's user may not read a file of this host. In the tree, its directories no longer protect it.
func (in Input) checkFile(host string) error {
	if r, ok := in.Source.(source.Restricted); ok {
		return r.CheckFile(host)
	}
	return nil
}

// checkMount returns an error if an input that is mounted from its original location would show more than its user may read.
func (in Input) checkMount(ctx context.Context, unprivileged bool) error {
	if r, ok := in.Source.(source.Restricted); ok && !unprivileged {
		return r.CheckTree(ctx)
	}
	return nil
}
