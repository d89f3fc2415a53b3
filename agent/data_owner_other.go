//go:build !unix

package agent

// checkDataOwner accepts every user, since new files inherit the permissions of their directory on this system.
func checkDataOwner(string) error { return nil }

func checkWritable(string) error { return nil }
