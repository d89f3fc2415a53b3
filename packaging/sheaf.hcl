# Configuration of the Sheaf agent. It also reads all other *.hcl files in this directory, in the order of their names.
# https://github.com/sheaf-run/agent/blob/main/docs/agent.md explains every argument.
#
# Nothing is set here, so no agent runs. `agent cluster init -client` sets up a single machine, and needs no change to
# this file. What follows is an example for an agent with your own CA and keys, as in docs/security.md.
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
