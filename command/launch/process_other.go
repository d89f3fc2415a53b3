//go:build !linux

package launch

import "os/exec"

// No temporary cluster runs on this system.

func detach(*exec.Cmd) {}

func dieWithParent(*exec.Cmd) {}
