// Package nodes tests servers and clients: starting, draining, losing and restoring them, transient clients, and quotas.
package nodes
