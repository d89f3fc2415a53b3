package result

import (
	"context"
	"errors"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

// lockPollInterval is the interval between attempts to lock a directory. A blocking call could not be interrupted.
const lockPollInterval = 50 * time.Millisecond

var errBusy = errors.New("another command is writing to the directory")

// lock waits until no other writer uses a directory.
func lock(ctx context.Context, dir string) (unlock func(), err error) {
	for {
		unlock, err = tryLock(dir)
		if !errors.Is(err, errBusy) {
			return unlock, err
		}
		if err := wait.Sleep(ctx, lockPollInterval); err != nil {
			return nil, err
		}
	}
}
