package drivers

import (
	"errors"
	"fmt"
	"os"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// WorkerLogs are the stdout and stderr of a worker, open for writing.
type WorkerLogs [2]*os.File

// OpenWorkerLogs opens the FIFOs of a worker. It returns nil for other executions.
func OpenWorkerLogs(start *driverpb.Start) (*WorkerLogs, error) {
	w := start.GetWorker()
	if w == nil {
		return nil, nil
	}
	var logs WorkerLogs
	var errs [2]error
	for i, path := range []string{w.GetStdout(), w.GetStderr()} {
		logs[i], errs[i] = os.OpenFile(path, os.O_RDWR, 0) // does not wait for a client that is gone
	}
	if err := errors.Join(errs[:]...); err != nil {
		logs.Close()
		return nil, fmt.Errorf("open the logs of a worker: %w", err)
	}
	return &logs, nil
}

// Or returns the descriptors, in blocking mode, or the given ones if l is nil.
func (l *WorkerLogs) Or(stdout, stderr int) (int, int) {
	if l == nil {
		return stdout, stderr
	}
	return int(l[0].Fd()), int(l[1].Fd())
}

// Close closes the files. l may be nil.
func (l *WorkerLogs) Close() {
	if l != nil {
		_, _ = l[0].Close(), l[1].Close() // nothing was written
	}
}
