//go:build !linux

package source

import "errors"

func checkAsUser(uint32, string, string) error { return errors.ErrUnsupported }
