// Package builtin links the packages that the table in internal/schemes names.
package builtin

//go:generate go test -run TestProviders -update
