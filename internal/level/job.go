package level

import "github.com/sheaf-run/agent/sheaf"

// ForJob returns the level above the [Floor] that a job requires, and the feature that requires it: agents below that level would ignore
// the feature. It returns [First] for a job that all agents can run. Only a feature that the job states may count, never a default,
// because pools, regions and returning clients may still be at the floor.
func ForJob(*sheaf.Job) (required int, feature string) { return First, "" }
