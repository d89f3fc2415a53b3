// Package straggler decides how to shorten the tail of a run. It finds partitions that take so much longer than others that a
// backup elsewhere is worthwhile, and work that waits on busy nodes while others are idle. It also estimates
// when the run will end. It is pure: durations, running attempts and nodes are passed in as values, and it has no
// clock, memory or concurrency. The state machine checks its proposals again.
package straggler
