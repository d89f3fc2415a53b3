// Package isolation tests that teams on one cluster cannot reach each other's work, or the agent's files.
package isolation
