package plugin

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// toStatus converts a driver's error to a gRPC status with its class, field, limit and hint.
func toStatus(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return status.Error(codes.Canceled, err.Error())
	case errors.Is(err, context.DeadlineExceeded):
		return status.Error(codes.DeadlineExceeded, err.Error())
	}
	fault := &driverpb.Fault{Class: string(sheaf.ClassOf(err)), Msg: err.Error(), RetryAfterMs: drivers.RetryAfterMs(err)}
	if e, ok := errors.AsType[*sheaf.Error](err); ok {
		fault.Field, fault.Limit, fault.Hint = e.Field, e.Limit, e.Hint
		if e.Limit != "" { // Error adds it again on the other side
			fault.Msg = strings.Replace(fault.Msg, " (limit "+e.Limit+")", "", 1)
		}
	}
	st, detailErr := status.New(codes.Unknown, err.Error()).WithDetails(fault)
	if detailErr != nil {
		return status.Error(codes.Unknown, err.Error())
	}
	return st.Err()
}

// fromStatus reverses toStatus. It returns errors of contexts and sheaf.Errors as such. Any other error comes
// from the transport: it is returned unchanged, with false.
func fromStatus(err error) (error, bool) {
	st, ok := status.FromError(err)
	if !ok {
		return err, false
	}
	for _, d := range st.Details() {
		if f, ok := d.(*driverpb.Fault); ok {
			fault := sheaf.Class(f.GetClass()).New(f.GetMsg()).WithField(f.GetField()).WithLimit(f.GetLimit()).WithHint(f.GetHint())
			if ms := f.GetRetryAfterMs(); ms > 0 {
				return &drivers.RetryError{Err: fault, After: time.Duration(ms) * time.Millisecond}, true
			}
			return fault, true
		}
	}
	switch st.Code() {
	case codes.Canceled:
		return context.Canceled, true
	case codes.DeadlineExceeded:
		return context.DeadlineExceeded, true
	case codes.Unimplemented:
		return sheaf.Unsupported.New("driver: " + st.Message()), true
	}
	return err, false
}
