// Package fsuser accesses files with the permissions of a task's user, so that the agent reveals nothing that the task could not read.
package fsuser

// Do calls use with the file permissions of a user and the group of that number. The user 0 is that of this process. Goroutines that use
// starts do not get these permissions.
func Do(user uint32, use func() error) error {
	if user == 0 {
		return use()
	}
	return switched(user, use)
}
