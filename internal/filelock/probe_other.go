//go:build !unix

package filelock

func probe(string) error { return nil }
