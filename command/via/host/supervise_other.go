//go:build !linux

package host

import (
	"context"
	"errors"
)

// Hosts run Linux.

func supervise(context.Context) error { return errors.ErrUnsupported }

func become() error { return errors.ErrUnsupported }
