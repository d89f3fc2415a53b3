//go:build !linux

package fsuser

import "errors"

func switched(uint32, func() error) error { return errors.ErrUnsupported }
