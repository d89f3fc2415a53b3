package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// detectRaces is the -agent-race flag, which builds the agent with the race detector.
var detectRaces bool

// logRaces makes the processes that inherit this environment write their data races to files in dir. check returns them.
func logRaces(dir string) (check func() error, err error) {
	prefix := filepath.Join(dir, "race")
	check = func() error {
		files, _ := filepath.Glob(prefix + ".*") // the pattern is valid
		var races []error
		for _, file := range files {
			report, err := os.ReadFile(file)
			races = append(races, err, fmt.Errorf("the agent has a data race:\n%s", report))
		}
		return errors.Join(races...)
	}
	return check, os.Setenv("GORACE", "atexit_sleep_ms=0 log_path="+prefix)
}
