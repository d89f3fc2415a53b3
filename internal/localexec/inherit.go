package localexec

import (
	"slices"
	"strings"
)

// inheritPrefix marks the variables of the exec driver's process that are meant for its tasks.
const inheritPrefix = "SHEAF_INHERIT_"

// withheld has the prefixes of the variables that tasks never inherit from a client: its own settings, its credentials for buckets, and
// those that describe each task.
var withheld = []string{
	"SHEAF_", "AWS_", "GOOGLE_APPLICATION_CREDENTIALS=", "CLOUDSDK_", "HOME=", "TMPDIR=", "USER=", "LOGNAME=", "PWD=",
}

// PassToTasks returns the variables that make the exec driver pass a client's environment on.
func PassToTasks(clientEnv []string) (driverEnv []string) {
	for _, v := range clientEnv {
		if !slices.ContainsFunc(withheld, func(prefix string) bool { return strings.HasPrefix(v, prefix) }) {
			driverEnv = append(driverEnv, inheritPrefix+v)
		}
	}
	return driverEnv
}

// Inherited reverses [PassToTasks].
func Inherited(driverEnv []string) (taskEnv []string) {
	for _, v := range driverEnv {
		if own, ok := strings.CutPrefix(v, inheritPrefix); ok {
			taskEnv = append(taskEnv, own)
		}
	}
	return taskEnv
}
