# Starts an agent on a host. The launcher sends this to the stdin of `sh`, and then a command that calls a function. It sends more only after
# a reply, because a shell reads ahead. A reply is a line that starts with sheaf-ssh:.

temporary=
trap 'rm -rf "$temporary"' EXIT
trap 'exit 1' HUP INT PIPE TERM

reply() { printf '\nsheaf-ssh: %s\n' "$*"; }

has_size() { [ -f "$1" ] && [ $(($(wc -c <"$1"))) = "$2" ]; }

# receive DIRECTORY SIZE gets the binary into a new directory below DIRECTORY, if programs run there.
receive() {
  mkdir -p "$1" && temporary=$(mktemp -d "$1/sheaf-agent-XXXXXXXX") || return
  agent=$temporary/agent
  if echo '#!/bin/sh' >"$agent" && chmod 700 "$agent" && "$agent"; then
    reply send
    head -c "$2" | { cat >"$agent" || cat >/dev/null; }
    has_size "$agent" "$2" && return
  fi
  rm -rf "$temporary"
  return 1
}

# keep DIGEST SIZE CACHE sets $agent to a file in the directory CACHE.
keep() {
  agent=$3/$1
  if [ -x "$agent" ] && has_size "$agent" "$2"; then
    touch -c "$agent" || :
  else
    receive "$3" "$2" || return
    mv -f "$agent" "$3/$1" && agent=$3/$1 && rmdir "$temporary" && temporary=
    find "$3"/* -prune -mtime +30 -exec rm -rf {} + || :
  fi
}

cache=${XDG_CACHE_HOME:-$HOME/.cache}/sheaf/agents

# install DIGEST SIZE sets $agent. If the cache is full or noexec, the copy is temporary.
install() {
  keep "$1" "$2" "$cache" && return
  for dir in ${TMPDIR:+"$TMPDIR"} /tmp /var/tmp /dev/shm; do receive "$dir" "$2" && return; done
  return 1
}

# run AGENT CONFIG ARGUMENT... runs the client on stdin and stdout. The configuration may have credentials.
run() {
  agent=$1 config=$2
  shift 2
  reply start
  exec 4<&0
  printf %s "$config" | "$agent" pool join -stdio -config /dev/fd/3 "$@" 3<&0 <&4 4<&-
  exit
}

# start DIGEST SIZE CONFIG ARGUMENT...
start() {
  install "$1" "$2" || { reply no-space; exit 1; }
  shift 2
  run "$agent" "$@"
}

# serve DIGEST SIZE SPARE ARGUMENT... runs an agent that outlasts the login. SPARE is a second cache, or empty.
serve() {
  keep "$1" "$2" "$cache" || { [ -n "$3" ] && keep "$1" "$2" "$3"; } || { reply no-space; exit 1; }
  shift 3
  reply start
  exec "$agent" "$@"
}
