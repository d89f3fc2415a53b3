//go:build !unix

package move

func setLinkTime(string, int64) {}
