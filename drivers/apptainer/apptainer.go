// Package apptainer is the driver that runs containers with Apptainer. Package containerexec implements it, with the other runtimes.
package apptainer

import "github.com/sheaf-run/agent/drivers/containerexec"

// Name is the driver's name in jobs, and that of the program in PATH.
const Name = containerexec.Name

// InitName is the name under which the agent's binary runs InitMain, as in "agent plugin apptainer-init".
const InitName = containerexec.InitName

// Driver is the apptainer driver.
type Driver = containerexec.Driver

// New returns a driver. It starts nothing.
func New() *Driver { return containerexec.New() }

// InitMain is the first program in a container. It becomes the task's program, or returns an exit code.
func InitMain() int { return containerexec.InitMain() }
