//go:build !unix

package project

func setLinkTime(string, int64) error { return nil }
