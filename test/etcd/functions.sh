# Functions for the transcripts. Each command has 30 seconds.

# Prints the result of a command, its exit code if it failed, and a separator.
step() {
  eval "$1" 2>&1
  local code=$?
  if [ $code != 0 ]; then echo "[exit $code]"; fi
  printf '\036'
}

# Waits until each server has applied all changes so far, with a linearizable read.
catch_up() {
  curl -s -m 30 -d '{"key":"Lw=="}' "http://{$ETCDCTL_ENDPOINTS}/v3/kv/range" >/dev/null
}

# A server answers some commands from its own state, which may lack the previous command.
etcdctl() {
  case "$1 $2" in "lease list" | member\ * | endpoint\ * | move-leader\ *) catch_up ;; esac
  timeout --foreground 30 etcdctl "$@"
}

# Prints the current revision.
revision() { etcdctl get / -w fields | sed -n 's/^"Revision" : //p'; }

# Prints the id of the lease that a command granted.
lease_of() { "$@" | sed -n 's/^lease \([0-9a-f]*\) granted.*/\1/p'; }

# Waits up to 20 seconds until a file has a line that matches, or until the process in $3 ends.
until_printed() {
  local i
  for i in {1..400}; do
    if grep -q -- "$2" "$1" 2>/dev/null; then return 0; fi
    if [ -n "$3" ] && ! kill -0 "$3" 2>/dev/null; then return 1; fi
    sleep 0.05
  done
  echo "$1 has no line like $2"
  return 1
}

# Repeats a command up to 200 times until its output has a line that matches $1.
until_output() {
  local i
  for i in {1..200}; do
    if eval "$2" 2>&1 | grep -q -- "$1"; then return 0; fi
    sleep 0.05
  done
  eval "$2"
  return 1
}

# Runs a command until it has printed a line that matches $1, and prints its output. The line must
# be the last one that is compared, because etcdctl writes each line by itself.
until_line() {
  local line=$1 output
  output=$(mktemp -p .)
  shift
  command timeout 30 "$@" >"$output" 2>&1 &
  local pid=$!
  until_printed "$output" "$line" $pid && kill $pid 2>/dev/null
  wait $pid 2>/dev/null
  cat "$output"
}

# Sends a request to the JSON gateway of the first server, and prints the status after the body.
post() { curl -s -m 30 -w ' %{http_code}\n' -d "$2" "http://${ETCDCTL_ENDPOINTS%%,*}/v3/$1"; }
