// Package builtin links the packages that the table in sheaf/schemes names.
package builtin

//go:generate go test -run TestProviders -update
