// Package jobs tests jobspecs that state only their inputs, command and outputs, with real programs on nodes that enforce limits.
package jobs
