#!/usr/bin/env bats
# Whoever ends `make test` or `make demo` has it ended, with nothing left on the machine.

setup() {
  [ "$(id -u)" -eq 0 ] || skip "needs root"
  cd "$BATS_TEST_DIRNAME/../.."
  [ -x dist/dcos-net ] || skip "dist/dcos-net is not built: make build"
  # All that the run makes has this name in it. A socket's path is short.
  folder=$(mktemp -d)
  log=$BATS_TEST_TMPDIR/log
}

teardown() {
  [ -z "${folder:-}" ] || rm -rf "$folder"
}

# Waits until the run has said this.
said() {
  until grep -q "$1" "$log"; do
    kill -0 "$run" || return 1
    sleep 0.1
  done
}

groups() { find /sys/fs/cgroup -name 'dcos-net-*' | sort; }

# Starts a command in a process group of its own, as a terminal does; bats itself ignores Ctrl-C in the background.
start() {
  groups_before=$(groups)
  TMPDIR=$folder setsid env --default-signal=INT "$@" >"$log" 2>&1 3>&- &
  run=$!
}

tests_are_ended_by() {
  start node_modules/.bin/bun test/runner/test.ts --tier peers,cluster,fresh \
    --grep 'lets containers of other hosts ping|500 containers|killed at a random moment'
  # An agent has begun.
  until pgrep -f "$folder.* agent" >"$BATS_TEST_TMPDIR/agents"; do
    kill -0 "$run"
    sleep 0.1
  done
  kill "-$1" "$run"
  status=0
  wait "$run" || status=$?
  [ "$status" -eq "$2" ]
  [ -z "$(pgrep -f "$folder")" ]
  [ -z "$(grep "$folder" /proc/self/mountinfo)" ]
  [ -z "$(ls -A "$folder")" ]
  [ "$(groups)" = "$groups_before" ]
  [ -z "$(grep '=== fresh' "$log")" ]
}

@test "SIGTERM ends the tests: no further tier begins, and no agent, mount, control group or file is left" {
  tests_are_ended_by TERM 143
}

@test "so does Ctrl-C" {
  tests_are_ended_by INT 130
}

@test "Ctrl-C ends the demo, which takes its hosts down, even if it comes twice" {
  start make demo
  said 'n3: agent .* converged'
  lab=$(sed -n 's/^\$ dcos-net lab up --lab \([^ ]*\).*/\1/p' "$log")
  kill -INT "-$run"
  said "lab down --lab $lab"
  kill -INT "-$run" || true
  wait "$run" || true
  # `make` doesn't wait after the second.
  while pgrep -f scripts/demo.ts; do sleep 0.1; done
  [ -z "$(pgrep -f "$lab")" ]
  [ ! -e "/run/dcos-net/lab/$lab" ]
  [ "$(groups)" = "$groups_before" ]
}
