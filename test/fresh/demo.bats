#!/usr/bin/env bats
# What a newcomer does first, on a machine with nothing on it.

@test "the README's demo and the npm package work on a minimal Debian 12, and install whatever they need" {
  run "$BATS_TEST_DIRNAME/../../scripts/fresh" bookworm demo "sh test/fresh/npm-package"
  echo "$output"
  [ "$status" -eq 0 ]
  [[ $output == *"Debian GNU/Linux 12"*"make demo"*"removed all processes"*"The demo took"* ]]
  [[ $output == *"the npm package works"* ]]
}
