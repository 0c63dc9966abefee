#!/usr/bin/env bats
bats_require_minimum_version 1.5.0
# Tests the CLI from a shell: exit statuses, output streams and the lab lifecycle.

setup() {
  PROGRAM="${DCOS_NET_EXECUTABLE:-$BATS_TEST_DIRNAME/../../dist/dcos-net}"
  [ -x "$PROGRAM" ] || skip "dist/dcos-net is not built: make build"
  PROGRAM=$(realpath "$PROGRAM")
  cd "$BATS_TEST_TMPDIR"
  unset CNI_COMMAND
  export DCOS_NET_LAB_DIR="$BATS_TEST_TMPDIR/labs"
  # Disable DNS so that a stopped agent leaves no DNS process behind.
  export DCOS_NET_DNS=off
}

teardown() {
  [ -d "$DCOS_NET_LAB_DIR" ] || return 0
  for lab in "$DCOS_NET_LAB_DIR"/*; do
    [ ! -d "$lab" ] || "$PROGRAM" lab down --lab "${lab##*/}"
  done
}

as_root() {
  [ "$(id -u)" -eq 0 ] || skip "needs root"
}

# Keeps all files of an agent in the test's directory. The argument holds further settings.
write_agent_config() {
  jq -n --arg dir "$PWD" --argjson more "${1:-null}" '{nodes_file: "\($dir)/nodes.json", node: "a",
    run_dir: "\($dir)/run", state_dir: "\($dir)/state", cni_dir: "\($dir)/cni", data_dir: "\($dir)/leases"} + $more' >config.json
}

@test "help goes to standard output with status 0, and usage errors to standard error with status 2" {
  run --separate-stderr "$PROGRAM" help --all
  [ "$status" -eq 0 ]
  [[ "$output" == *"Exit status: 0 success; 1 failure"* ]]
  [ -z "$stderr" ]
  run --separate-stderr "$PROGRAM" stauts
  [ "$status" -eq 2 ]
  [ -z "$output" ]
  [[ "$stderr" == *"Did you mean status?"* ]]
}

@test "every command has help text" {
  for command in agent status "overlay show" "overlay peers" "overlay explain" "ipam show" "ipam check" "ipam gc" \
    "vip ls" "vip show" "trace vip" ping "drain node" "drain task" "drain ls" \
    "cni install" "cni uninstall" "cni config" preflight "config show" "config explain" completion \
    "lab up" "lab run" "lab exec" "lab status" "lab list" "lab stop" "lab down" "lab serve" "lab fetch"; do
    # Unquoted, so that each word of the command is a separate argument.
    run "$PROGRAM" $command --help
    [ "$status" -eq 0 ]
    [[ "$output" == "Usage: dcos-net $command"* ]]
  done
}

@test "status reports a missing agent in its exit status and gives the reason in JSON" {
  run --separate-stderr "$PROGRAM" status --run-dir "$PWD" --json
  [ "$status" -eq 1 ]
  echo "$output" | jq -e '.healthy == false and (.news | length) == 1'
}

@test "an invalid configuration file is rejected with all of its errors and has no effect" {
  echo '{"run_dri": "/x", "api_port": "soon"}' >config.json
  run --separate-stderr "$PROGRAM" --config config.json node ls
  [ "$status" -eq 1 ]
  [ -z "$output" ]
  [[ "$stderr" == *'did you mean "run_dir"?'* ]]
  [[ "$stderr" == *api_port* ]]
}

@test "status lists the errors in an invalid configuration file and still reports on the agent" {
  echo '{"run_dri": "/x", "api_port": "soon"}' >config.json
  DCOS_NET_RUN_DIR=$PWD run --separate-stderr "$PROGRAM" --config config.json status --json
  [ "$status" -eq 1 ]
  echo "$output" | jq -e '.healthy == false'
  [[ "$stderr" == *'did you mean "run_dir"?'* ]]
  [[ "$stderr" == *api_port* ]]
}

@test "the environment overrides the configuration file" {
  echo '{"log_level": "warn"}' >config.json
  DCOS_NET_LOG_LEVEL=debug "$PROGRAM" --config config.json config show --json |
    jq -e '.[] | select(.key == "log_level") | .value == "debug" and .origin == "DCOS_NET_LOG_LEVEL"'
}

@test "bash loads the completion script and offers completions" {
  "$PROGRAM" completion bash >completion
  source ./completion
  COMP_WORDS=("$PROGRAM" lab up --nod)
  COMP_CWORD=3
  _dcos_net
  [ "${COMPREPLY[*]}" = --nodes ]
}

@test "zsh loads the completion script and offers completions" {
  command -v zsh || skip "zsh is not installed"
  "$PROGRAM" completion zsh >completion
  # The two functions replace zsh's completion system, which needs a terminal.
  run zsh -fc 'compdef() {}; _describe() { print -l -- "${(@P)argv[-1]}" }
    source ./completion
    words=("$1" lab ""); CURRENT=3; _dcos_net' zsh "$PROGRAM"
  [ "$status" -eq 0 ]
  [[ "${lines[0]}" == "up:start a lab"* ]]
}

@test "fish loads the completion script and offers completions" {
  command -v fish || skip "fish is not installed"
  "$PROGRAM" completion fish >completion
  offered() { HOME=$PWD PATH=${PROGRAM%/*}:$PATH fish --no-config -c 'source completion; complete -C "$argv[1]"' "$1"; }
  offered "dcos-net lab " | grep -q "^up.start a lab"
  [ "$(offered "dcos-net --config file facts --kind assi" | cut -f1)" = assignment ]
  [ "$(offered "dcos-net lab up --no" | cut -f1)" = --nodes ]
  [ "$(offered "dcos-net restore compl" | cut -f1)" = completion ]
}

@test "a terminal gets tables of its width, with colors unless NO_COLOR is set" {
  on_terminal() { TERM=xterm script -qec "stty cols 72; $1 '$PROGRAM' config show" /dev/null </dev/null | tr -d '\r'; }
  on_terminal NO_COLOR=1 >plain
  [ "$(LC_ALL=C.UTF-8 wc -L <plain)" -le 72 ]
  [[ "$(head -n 1 plain)" == KEY* ]]
  [[ "$(on_terminal NO_COLOR=)" == $'\e[1mKEY\e[0m'* ]]
}

@test "plain init asks nothing on a terminal, and selects private ranges" {
  as_root
  echo '{}' >config.json
  export DCOS_NET_CONFIG=$PWD/config.json DCOS_NET_STATE_DIR=$PWD/state DCOS_NET_RUN_DIR=$PWD/run
  on_new_host() {
    unshare --net sh -ec 'ip link add eth0 up type veth; ip address add 192.168.7.11/24 dev eth0; "$@"' sh "$@"
  }
  run on_new_host script -qec "'$PROGRAM' init --dry-run --no-encrypt" /dev/null </dev/null
  [ "$status" -eq 0 ]
  [[ "$output" == *"containers will use 10."* && "$output" != *"Preset ["* ]]
}

@test "a closed output pipe is tolerated and a full disk is reported" {
  for command in --help version "config show" "config show --json" "completion bash" "cni config podman" "status --json" \
    "ipam show --data-dir $PWD" "lab list" "dns --help" nodes; do
    for _ in 1 2 3; do
      # The reader exits before the first line is written.
      run --separate-stderr bash -o pipefail -c "{ sleep 0.01; \"\$0\" $command; } | true" "$PROGRAM"
      [[ "$stderr" != *EPIPE* ]]
      [[ "$stderr" != *" at "*:* ]]
    done
  done
  run --separate-stderr sh -c '"$0" config show >/dev/full' "$PROGRAM"
  [ "$status" -eq 1 ]
  [[ "$stderr" == "dcos-net: cannot write the output: ENOSPC"* ]]
}

@test "a command leaves a shared pipe blocking for the next writer" {
  for command in version --help stauts status "config show --json"; do
    flags=$(sh -c "\"\$0\" $command; grep flags /proc/self/fdinfo/1" "$PROGRAM" 2>&1 | tail -n 1)
    [ "$flags" = $'flags:\t01' ]
  done
}

@test "an agent's log pipe is non-blocking only while the agent runs" {
  as_root
  echo '{"nodes": [{"name": "a", "address": "10.0.0.1"}]}' >nodes.json
  write_agent_config
  timeout 180 unshare --net sh -euc '
    "$1" --config config.json agent &
    until "$1" --config config.json status >status; do sleep 0.1; done
    grep flags /proc/self/fdinfo/1
    kill -TERM $!
    wait $!
    grep flags /proc/self/fdinfo/1' sh "$PROGRAM" | grep ^flags >flags
  [ "$(cut -f2 flags | xargs)" = "04001 01" ]
}

@test "preflight checks the host and leaves no namespace behind" {
  as_root
  run --separate-stderr "$PROGRAM" preflight --json
  echo "$output" | jq -e 'map(select(.name == "VXLAN"))[0] | .required == true and (.works | type) == "boolean"'
  ! grep dcos-net-preflight /proc/self/mountinfo
}

@test "plugins install as links to one file, respond to CNI calls and uninstall cleanly" {
  mkdir plugins
  echo original >plugins/bridge
  "$PROGRAM" cni install --dir plugins --as bridge,host-local,portmap --json |
    jq -e 'map(select(.name == "bridge"))[0].did == "installed, original saved"'
  [ "$(stat -c %i plugins/dcos)" = "$(stat -c %i plugins/host-local)" ]
  for name in dcos bridge host-local loopback; do
    echo '{"cniVersion":"1.0.0"}' | CNI_COMMAND=VERSION "plugins/$name" | jq -e '.supportedVersions | index("1.1.0")'
  done
  for name in bridge firewall host-local loopback portmap; do
    [[ "$("plugins/$name" 2>&1)" == "CNI $name plugin v1."* ]]
  done
  [ "$(cat .plugins.dcos-net-saved/bridge)" = original ]
  "$PROGRAM" cni uninstall --dir plugins
  [ ! -e .plugins.dcos-net-saved ]
  [ "$(ls -A plugins)" = bridge ]
  [ "$(cat plugins/bridge)" = original ]
}

@test "an unknown plugin name is rejected and nothing is installed" {
  run --separate-stderr "$PROGRAM" cni install --dir plugins --as brigde
  [ "$status" -eq 2 ]
  [[ "$stderr" == *'did you mean "bridge"?'* ]]
  [ ! -e plugins ]
}

@test "an operating system error is reported in one line without a stack trace" {
  touch file
  run --separate-stderr "$PROGRAM" cni install --dir file/plugins
  [ "$status" -eq 1 ]
  [[ "$stderr" == "dcos-net: cannot mkdir "*"ENOTDIR"*"; specify a directory" ]]
  [ "${#stderr_lines[@]}" -eq 1 ]
}

@test "an internal error names the source file and line" {
  # Incomplete input is the only known way to provoke an internal error.
  run "$PROGRAM" dns bridge <<<'{}'
  [[ "${lines[0]}" == *"internal error"* ]]
  [[ "${lines[2]}" =~ \(\./([a-z][a-z0-9/-]*\.ts):([0-9]+): ]]
  sed -n "${BASH_REMATCH[2]}p" "$BATS_TEST_DIRNAME/../../${BASH_REMATCH[1]}" | grep -F endpoints.flatMap
}

@test "the executable contains no path of the checkout" {
  root=$(realpath "$BATS_TEST_DIRNAME/../..")
  run -1 grep -cF -e "$root/node_modules/" -e "$root/bin/dcos-net.ts" "$PROGRAM"
}

@test "an agent exits on SIGTERM and leaves its kernel state in place" {
  as_root
  echo '{"nodes": [{"name": "a", "address": "10.0.0.1"}, {"name": "b", "address": "10.0.0.2"}]}' >nodes.json
  write_agent_config
  # The namespace is destroyed when the shell exits.
  run timeout 180 unshare --net sh -euc '
    "$1" --config config.json agent >agent.log &
    until "$1" --config config.json status >status; do sleep 0.1; done
    kill -TERM $!
    wait $!
    echo "ended with $?"
    ip -brief link show vtep1024
    ip route show table all' sh "$PROGRAM"
  [ "$status" -eq 0 ]
  [[ "$output" == *"ended with 0"* ]]
  [[ "$output" == *vtep1024* ]]
  [[ "$output" == *"10.240.1.0/24 via 10."* ]]
  jq -es 'map(.event) | index("agent started") != null and .[-1] == "agent stopped"' agent.log
  jq -e .plugins cni/dcos-net.conflist
  [ ! -e run/agent.pid ]
}

@test "an agent survives SIGHUP, and loads its changed nodes file" {
  as_root
  echo '{"nodes": [{"name": "a", "address": "10.0.0.1"}]}' >nodes.json
  write_agent_config '{}'
  run timeout 180 unshare --net sh -euc '
    status() { "$1" --config config.json status --json; }
    "$1" --config config.json agent >agent.log &
    until status "$1" >status; do sleep 0.1; done
    jq .counts.peers <status >before
    echo "{\"nodes\": [{\"name\": \"a\", \"address\": \"10.0.0.1\"}, {\"name\": \"b\", \"address\": \"10.0.0.2\"}]}" >nodes.json
    kill -HUP $!
    until status "$1" | jq -e ".agent.counts.peers == 1"; do sleep 0.1; done
    kill -TERM $!
    wait $!' sh "$PROGRAM"
  [ "$status" -eq 0 ]
}

@test "an agent without a valid nodes file reports the reason and exits" {
  as_root
  DCOS_NET_STATE_DIR=$PWD/state run timeout 180 "$PROGRAM" agent --nodes "$PWD/none.json" --node a --run-dir "$PWD/run"
  [ "$status" -eq 1 ]
  [[ "$output" == *"the file does not exist"* ]]
}

@test "a lab starts, runs containers, reports their status and shuts down" {
  as_root
  "$PROGRAM" lab up --nodes 2
  "$PROGRAM" lab list --json | jq -e '. == ["lab"]'
  web=$("$PROGRAM" lab run --node 1 --name web --json -- dcos-net lab serve | jq -re '.addresses[0]')
  [[ "$web" == 9.0.[01].2 ]]
  "$PROGRAM" lab run --node 2 --name idle -- sleep 1h
  "$PROGRAM" lab exec --name idle -- dcos-net lab fetch --wait 60 --json "http://$web/" | jq -e '.status == 200'
  "$PROGRAM" lab status --json | jq -e '.healthy and (.containers | length) == 2'
  # Commands on a lab host connect to that host's agent.
  "$PROGRAM" lab exec --node 2 -- dcos-net status --json | jq -e '.healthy and .agent.node[0:2] == "n2"'
  "$PROGRAM" lab exec --node 2 -- dcos-net overlay peers | grep -q n1
  "$PROGRAM" lab stop --name idle
  "$PROGRAM" lab status --json | jq -e '(.containers | map(.name)) == ["web"]'
  "$PROGRAM" lab down
  [ ! -e "$DCOS_NET_LAB_DIR" ]
  ! grep "$DCOS_NET_LAB_DIR" /proc/self/mountinfo
}

@test "a lab passes through a command's exit status and output" {
  as_root
  "$PROGRAM" lab up --nodes 1
  run --separate-stderr "$PROGRAM" lab exec --node 1 -- sh -c 'echo out; echo err >&2; exit 7'
  [ "$status" -eq 7 ]
  [ "$output" = out ]
  [ "$stderr" = err ]
  [ "$("$PROGRAM" lab exec --node 1 -- grep flags /proc/self/fdinfo/1 | cut -f2)" = 01 ]
  touch plain
  run "$PROGRAM" lab exec --node 1 -- ./plain
  [[ "$output" == *"no executable file exists at this path"* ]]
  chmod +x plain
  run "$PROGRAM" lab exec --node 1 -- ./plain
  [ "$status" -eq 1 ]
  [[ "$output" == *ENOEXEC* && "$output" != *Warning* ]]
  run --separate-stderr "$PROGRAM" lab run --node 1 --name once --attach -- sh -c 'echo here; exit 3'
  [ "$status" -eq 3 ]
  [ "$output" = here ]
  "$PROGRAM" lab status --json | jq -e '.containers == []'
}

@test "a lab rejects unknown names and lists the valid ones" {
  as_root
  "$PROGRAM" lab up --nodes 1
  run "$PROGRAM" lab run --node 2 --name a -- true
  [ "$status" -eq 1 ]
  [[ "$output" == *"no such host (hosts: n1"* ]]
  run "$PROGRAM" lab run --node 1 --name a --overlay none -- true
  [ "$status" -eq 1 ]
  [[ "$output" == *"host n1 (overlays: dcos"* ]]
  run "$PROGRAM" lab exec --name a -- true
  [ "$status" -eq 1 ]
  run "$PROGRAM" lab status --lab other
  [ "$status" -eq 1 ]
  [[ "$output" == *"existing labs: lab"* ]]
}
