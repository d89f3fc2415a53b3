package level

import "github.com/sheaf-run/agent/sheaf"

// ForJob returns the level above the [Floor] that a job requires, and the feature that requires it: agents below that level would ignore
// the feature. It returns [First] for a job that all agents can run. No job requires such a level at present.
func ForJob(*sheaf.Job) (required int, feature string) { return First, "" }
