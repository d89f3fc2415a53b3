// Package cron computes when a periodic job starts. It is pure: callers pass the time.
//
// [Parse] reads a cron expression of five fields and a time zone. A schedule with fixed hours starts once per local date
// and time, also when the clocks change: at the end of the gap if the time is missing, and at the first of two if it
// repeats. A schedule with * or steps in the hour starts whenever the clock shows a matching time, so it follows the
// time that really passes.
//
// Versions of the time zone database differ, so servers must not compute a schedule while they apply the log.
package cron
