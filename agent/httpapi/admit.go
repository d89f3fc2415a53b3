package httpapi

import (
	"context"
	"net"
)

type admitErrKey struct{}

// withAdmitError stores in ctx the error of admitting a connection; see Config.Admit.
func (a *API) withAdmitError(ctx context.Context, c net.Conn) context.Context {
	if a.Admit == nil {
		return ctx
	}
	if err := a.Admit(c); err != nil {
		return context.WithValue(ctx, admitErrKey{}, err)
	}
	return ctx
}

// admitError returns the error of admitting a request's connection, or nil.
func admitError(ctx context.Context) error {
	err, _ := ctx.Value(admitErrKey{}).(error)
	return err
}
