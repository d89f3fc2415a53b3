package cluster

import (
	"context"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"syscall"
)

// AsServiceUser returns a command that runs this program as the user of the service. It returns nil unless this process is root's, and
// that other user owns the data directory.
func AsServiceUser(ctx context.Context, dataDir string, args ...string) *exec.Cmd {
	u, userErr := user.Lookup(ServiceUser())
	dir, dirErr := os.Stat(dataDir)
	if os.Geteuid() != 0 || userErr != nil || dirErr != nil {
		return nil
	}
	number := func(id string) uint32 {
		n, _ := strconv.ParseUint(id, 10, 32) // Linux has only numbers
		return uint32(n)
	}
	credential := &syscall.Credential{Uid: number(u.Uid), Gid: number(u.Gid)}
	if credential.Uid == 0 || dir.Sys().(*syscall.Stat_t).Uid != credential.Uid {
		return nil
	}
	groups, _ := u.GroupIds() // then it has only its own
	for _, id := range groups {
		credential.Groups = append(credential.Groups, number(id))
	}
	cmd := exec.CommandContext(ctx, self, args...)
	cmd.Args[0], cmd.Env = os.Args[0], append(os.Environ(), "HOME="+u.HomeDir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: credential}
	return cmd
}
