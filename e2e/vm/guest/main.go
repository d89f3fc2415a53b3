// Guest runs in the virtual machine and executes commands from the host.
package main

import (
	"fmt"
	"os"

	"github.com/sheaf-run/agent/e2e/vm/channel"
)

func main() {
	if err := channel.ServePort(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
