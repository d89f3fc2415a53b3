package httpapi

import (
	"context"
	"net"
)

type admitErrKey struct{}

// withAdmitError stores in ctx why a connection is a stranger's; see Config.Admit.
func (a *API) withAdmitError(ctx context.Context, c net.Conn) context.Context {
	if a.Admit == nil {
		return ctx
	}
	if err := a.Admit(c); err != nil {
		return context.WithValue(ctx, admitErrKey{}, err)
	}
	return ctx
}

// admitError returns why a request is a stranger's, or nil if it is not.
func admitError(ctx context.Context) error {
	err, _ := ctx.Value(admitErrKey{}).(error)
	return err
}
