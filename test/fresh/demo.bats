#!/usr/bin/env bats
# Tests a new user's first steps on a minimal system.

@test "the README's demo and the npm package install their dependencies and work on a minimal Debian 12" {
  run "$BATS_TEST_DIRNAME/../../scripts/fresh" bookworm demo "sh test/fresh/npm-package"
  echo "$output"
  [ "$status" -eq 0 ]
  [[ $output == *"Debian GNU/Linux 12"*"make demo"*"removed all processes"*"The demo took"* ]]
  [[ $output == *"the npm package works"* ]]
}
