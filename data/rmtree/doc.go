// Package rmtree deletes directories that tasks have written to, and checks whether they are empty.
package rmtree
