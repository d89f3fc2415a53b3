// Package silence puts a relay that falls silent before each kind of connection that has a limit in docs/limits.md#guarantees. The
// limits are the real ones, so the test takes more than a minute, nearly all of it idle.
package silence
