#!/usr/bin/env bash
# Prints how many seconds Nomad takes to run /bin/true as one batch job: nomadpeer.sh DIRECTORY COUNT MHZ
# The node has 2000 MHz, so MHZ for each task decides how many run at a time. Run it in a network namespace of its own.
set -euo pipefail
cd "$1"
ip link set lo up
unset "${!NOMAD_@}"
cat >agent.hcl <<END
disable_update_check = true
client {
  cpu_total_compute = 2000
  gc_max_allocs     = 10000
  options           = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault" }
}
consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}
END
TMPDIR=$PWD nomad agent -dev -config agent.hcl -log-level error >log 2>&1 &
trap 'kill $!; wait' EXIT
until nomad node status 2>/dev/null | grep -qw ready; do
  kill -0 $! || { cat log >&2 && exit 1; }
  sleep 0.2
done

run() {
  nomad job run -detach - >/dev/null <<END
job "$1" {
  type = "batch"
  group "g" {
    count = $2
    ephemeral_disk { size = 10 }
    task "t" {
      driver = "raw_exec"
      config { command = "/bin/true" }
      logs {
        max_files     = 1
        max_file_size = 1
      }
      resources {
        cpu    = $3
        memory = 10
      }
    }
  }
}
END
  until curl -fs "127.0.0.1:4646/v1/job/$1/summary" | grep -q "\"Complete\":$2[,}]"; do sleep 0.1; done
}
run warm 2 "$3"
began=$EPOCHREALTIME
run measured "$2" "$3"
awk "BEGIN { print $EPOCHREALTIME - $began }"
