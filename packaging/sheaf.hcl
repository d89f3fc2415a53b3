# Configuration of the Sheaf agent. It also reads all other *.hcl files in this directory, in the order of their names.
# https://github.com/sheaf-run/agent/blob/main/docs/agent.md explains every argument.
#
# Nothing is set here, so no agent runs. What follows is a server and client on a single machine that only this machine
# can reach, and only with a token. docs/install.md has the commands that create its keys, remove the # and start it.
# For a cluster, leave this file as it is and follow docs/operations.md.
#
#data_dir = "/var/lib/sheaf"
#
#server {
#  enabled = true
#}
#
#client {
#  enabled = true
#  file_root "/srv" {
#  }
#  exec {
#    users = "200000-200999" # if drivers lists exec: each namespace runs its programs as one of these users
#  }
#}
#
#tls {
#  ca   = "/etc/sheaf.d/ca.pem"
#  cert = "/etc/sheaf.d/agent.pem"
#  key  = "/etc/sheaf.d/agent-key.pem"
#  http = false # commands on this machine need no certificate
#}
#
#gossip {
#  key_file = "/etc/sheaf.d/gossip.key"
#}
#
#acl {
#  enabled = true
#}
