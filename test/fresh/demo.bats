#!/usr/bin/env bats
# Tests a new user's first steps on a minimal system.

has_docker_part() {
  [[ $output == *"docker run"*"docker-client$ wget"*"30 of 30 requests answered"*"by docker-web"* ]]
}

@test "the README's demo and the npm package install their dependencies and work on a minimal Debian 12" {
  run "$BATS_TEST_DIRNAME/../../scripts/fresh" bookworm demo "scripts/with-packages lab sh test/fresh/npm-package"
  echo "$output"
  [ "$status" -eq 0 ]
  [[ $output == *"Debian GNU/Linux 12"*"make demo"*"removed all processes"*"are unchanged"* ]]
  has_docker_part
  [[ $output == *"the npm package works"* ]]
}

@test "the demo runs Docker on a minimal Debian 13, which packages the client separately" {
  run "$BATS_TEST_DIRNAME/../../scripts/fresh" trixie demo
  echo "$output"
  [ "$status" -eq 0 ]
  has_docker_part
}

@test "the commands with which the demo ends start a lab and its web UI" {
  run "$BATS_TEST_DIRNAME/../../scripts/fresh" bookworm "sh test/fresh/own-lab"
  echo "$output"
  # The run fails its check for changes, because `make lab-up` installs packages.
  [[ $output == *"the printed commands work"* && $output != *"exited with status"* ]]
}

@test "a command that enables a unit or leaves a listener fails the check" {
  enable='mkdir -p /etc/systemd/system/a.target.wants && ln -s /b.service /etc/systemd/system/a.target.wants/'
  listen="{ node -e 'net.createServer().listen(0, \"127.0.0.1\", () => console.log())' 2>&1 & } | head -n 1"
  run "$BATS_TEST_DIRNAME/../../scripts/fresh" bookworm "$enable && $listen"
  echo "$output"
  [ "$status" -eq 1 ]
  [[ $output == *"> enabled unit /etc/systemd/system/a.target.wants/b.service"*"> listening port "*"/tcp"* ]]
}

@test "an installation without a package layer is announced, and enables no service" {
  run "$BATS_TEST_DIRNAME/../../scripts/fresh" bookworm "scripts/install-packages demo"
  echo "$output"
  [[ $output == *"installing on this machine"*" docker.io"*"Setting up docker.io"*"> package docker.io "* ]]
  [[ $output != *"> enabled unit"* && $output != *"> listening port"* && $output != *"exited with status"* ]]
}

@test "the demo accepts Docker's own packages, which conflict with Debian's" {
  missing() { DPKG_ADMINDIR=$BATS_TEST_TMPDIR "$BATS_TEST_DIRNAME/../../scripts/missing-packages" demo; }
  : >"$BATS_TEST_TMPDIR/status"
  [[ $(missing) == "libnftables1 docker.io containerd runc busybox-static"* ]]
  printf 'Package: %s\nStatus: install ok installed\nVersion: 1\nArchitecture: all\n\n' \
    docker-ce docker-ce-cli containerd.io >"$BATS_TEST_TMPDIR/status"
  [ "$(missing)" = "libnftables1 busybox-static" ]
}
