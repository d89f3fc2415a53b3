//go:build !linux

// Package builtin is empty except on Linux, because drivers need it.
package builtin

// PluginMain handles nothing.
func PluginMain([]string) (handled bool, exitCode int) { return false, 0 }
