package launch

import "os/exec"

// No temporary cluster runs on this system.
func detach(*exec.Cmd) {}

func isStopped(int) bool { return false }
