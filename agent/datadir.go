package agent

import (
	"os"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

// checkDataDir creates the data directory if it is missing, and reports an unusable one before anything is opened in
// it.
func checkDataDir(dir string) error {
	if dir == "" {
		return nil
	}
	err := durable.MkdirAll(dir, 0o711)
	if err == nil {
		var f *os.File
		if f, err = os.CreateTemp(dir, ".writable-*"); err == nil {
			f.Close()
			err = os.Remove(f.Name())
		}
	}
	if err != nil {
		return sheaf.Invalid.Errorf("data directory %s cannot be used", dir).WithCause(err).WithField("data_dir").
			WithHint("name a directory that the agent's user can write to")
	}
	return nil
}
