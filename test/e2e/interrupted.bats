#!/usr/bin/env bats
# Interrupting `make test` or `make demo` stops it and cleans up.

setup() {
  [ "$(id -u)" -eq 0 ] || skip "needs root"
  cd "$BATS_TEST_DIRNAME/../.."
  [ -x dist/dcos-net ] || skip "dist/dcos-net is not built: make build"
  # This path identifies the run's processes and mounts. It must be short enough for Unix sockets.
  directory=$(mktemp -d)
  log=$BATS_TEST_TMPDIR/log
}

teardown() {
  [ -z "${directory:-}" ] || rm -rf "$directory"
}

# Fails if the command exits before it prints the pattern.
wait_for_output() {
  until grep -q "$1" "$log"; do
    kill -0 "$run" || return 1
    sleep 0.1
  done
}

groups() { find /sys/fs/cgroup -name 'dcos-net-*' | sort; }

# Starts a command in its own process group, as a terminal does; bats itself ignores Ctrl-C in the background.
start() {
  groups_before=$(groups)
  TMPDIR=$directory setsid env --default-signal=INT "$@" >"$log" 2>&1 3>&- &
  run=$!
}

interrupt_tests() {
  # One core admits two of the three jobs, and each job starts agents.
  start node_modules/.bin/bun test/runner/test.ts --cores 1 --logs "$BATS_TEST_TMPDIR/logs" \
    test/cluster/{cluster,lab,vips}.test.ts
  until pgrep -f "$directory.* agent" >"$BATS_TEST_TMPDIR/agents"; do
    kill -0 "$run"
    sleep 0.1
  done
  kill "-$1" "$run"
  status=0
  wait "$run" || status=$?
  [ "$status" -eq "$2" ]
  [ -z "$(pgrep -f "$directory")" ]
  [ -z "$(grep "$directory" /proc/self/mountinfo)" ]
  [ -z "$(ls -A "$directory")" ]
  [ "$(groups)" = "$groups_before" ]
  [ "$(find "$BATS_TEST_TMPDIR/logs" -name '*.log' | wc -l)" -eq 2 ]
  [ "$(tail -n 1 "$log")" = "Interrupted after 0 of 3 jobs." ]
}

@test "SIGTERM stops the tests and leaves no agent, mount, cgroup or temporary file" {
  [ "${TEST_LEVEL:-}" = full ] || skip "runs in make test-full"
  interrupt_tests TERM 143
}

@test "Ctrl-C stops the tests and leaves no agent, mount, cgroup or temporary file" {
  interrupt_tests INT 130
}

# Prints the files, cgroups and processes that a demo can leave.
demo_resources() {
  find /run/dcos-net "$directory" | sort
  groups
  ps -eo pid,comm | grep -E "dcos-net|docker|containerd|httpd" || true
}

@test "Ctrl-C stops the demo and removes its hosts, even if pressed twice" {
  before=$(demo_resources)
  start make demo
  wait_for_output 'docker run .* docker-web'
  kill -INT "-$run"
  wait_for_output "lab down"
  kill -INT "-$run" || true
  wait "$run" || true
  # After the second SIGINT, `make` does not wait for the demo to exit.
  while pgrep -f scripts/demo.ts; do sleep 0.1; done
  cat "$log"
  grep -x Interrupted. "$log"
  grep 'removed all processes' "$log"
  [ "$(demo_resources)" = "$before" ]
}

@test "a failed step ends the demo, which shows the error and removes its hosts" {
  [ "${TEST_LEVEL:-}" = full ] || skip "runs in make test-full"
  before=$(demo_resources)
  run env TMPDIR="$directory" unshare --mount sh -c 'mount --bind /bin/false "$(command -v busybox)" && make demo'
  echo "$output"
  [ "$status" -ne 0 ]
  [[ $output == *"FAILED: docker-client has no address"*"removed all processes"* && $output != *"To explore"* ]]
  [ "$(demo_resources)" = "$before" ]
}
