// Package packaging embeds the files of the packages that `agent cluster` installs where there is no package.
package packaging

import _ "embed" // for the files

// Unit is the systemd unit of an agent.
//
//go:embed sheaf.service
var Unit string

// ServerDropIn confines that unit for a server that runs no tasks.
//
//go:embed sheaf-server.conf
var ServerDropIn string
