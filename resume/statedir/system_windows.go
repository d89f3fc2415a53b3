package statedir

// checkOwner accepts every directory: on Windows, the temporary directory is the user's own too.
func checkOwner(string) error { return nil }
