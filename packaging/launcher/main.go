// Launcher is sheaf.exe in the archives for Windows, where links need a privilege. It runs the agent.exe beside it under its own name.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
)

func main() {
	signal.Notify(make(chan os.Signal, 1), os.Interrupt) // the console sends Ctrl-C to both, and the agent decides
	self, err := os.Executable()
	if err == nil {
		cmd := exec.Command(filepath.Join(filepath.Dir(self), "agent.exe"), os.Args[1:]...)
		cmd.Args[0], cmd.Stdin, cmd.Stdout, cmd.Stderr = "sheaf", os.Stdin, os.Stdout, os.Stderr
		err = cmd.Run()
	}
	if exited, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(exited.ExitCode())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}
