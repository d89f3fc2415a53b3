// Package localexec has what a command shares with the agent in its own process: the [Shell] in which tasks run, and the tuning of Go's
// runtime for a process that mostly starts programs and waits for them.
//
// While any goroutine runs, Go's monitor thread wakes up every 70 µs, and each time it takes a CPU from a task. For short
// programs these are half of all context switches. Go has no setting for the interval, but Linux extends every sleep by
// the thread's timer slack. With a large slack a thread can also wait for its program in a plain system call, if Go has
// spare processors for the other goroutines.
//
// On other systems, and in a build with cgo, the tuning does nothing.
package localexec
