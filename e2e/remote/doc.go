// Package remote tests `agent run -on cluster` on nodes that cannot see the user's files.
package remote
