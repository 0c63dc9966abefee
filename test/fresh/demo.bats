#!/usr/bin/env bats
# Tests a new user's first steps on a minimal system.

@test "the README's demo and the npm package install their dependencies and work on a minimal Debian 12" {
  run "$BATS_TEST_DIRNAME/../../scripts/fresh" bookworm demo "scripts/with-packages demo sh test/fresh/npm-package"
  echo "$output"
  [ "$status" -eq 0 ]
  [[ $output == *"Debian GNU/Linux 12"*"make demo"*"removed all processes"*"The demo took"*"are unchanged"* ]]
  [[ $output == *"the npm package works"* ]]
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
  [[ $output == *"installing on this machine"*" haproxy"*"Setting up haproxy"*"> package haproxy "* ]]
  [[ $output != *"> enabled unit"* && $output != *"> listening port"* && $output != *"exited with status"* ]]
}
