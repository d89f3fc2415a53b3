// Package reuse tests what a run takes from earlier ones: reused outputs, chains of jobs, repeated commands and checkouts.
package reuse
