//go:build !linux

package result

import (
	"errors"
	"os"
)

func createUnnamed(*directory) (*os.File, error) { return nil, errors.ErrUnsupported }

func linkTo(*os.File, *directory, string) error { return errors.ErrUnsupported }
