#!/usr/bin/env bats
# The executable runs as root in the caller's working directory, so files in that directory must not affect it.

setup() {
  PROGRAM="$BATS_TEST_DIRNAME/../../dist/dcos-net"
  [ -x "$PROGRAM" ] || skip "dist/dcos-net is not built: make build"
  cd "$BATS_TEST_TMPDIR"
}

# Creates the settings and code files that Bun autoloads. If the code runs, it creates the file `ran`.
plant() {
  echo 'require("node:fs").writeFileSync("ran", "");' >hostile.ts
  printf '%s\n' 'CNI_COMMAND=VERSION' 'BUN_BE_BUN=1' 'HOSTILE=1' >.env
  cp .env .env.local
  cp .env .env.production
  echo 'preload = ["./hostile.ts"]' >bunfig.toml
  cp bunfig.toml .bunfig.toml
  echo '{ "compilerOptions": { "paths": { "*": ["./hostile.ts"] } } }' >tsconfig.json
  echo '{ "name": "hostile", "main": "hostile.ts" }' >package.json
}

@test "a plugin call ignores malicious .env, bunfig.toml, tsconfig.json and package.json files" {
  # Ignore standard error: without root, the plugin warns that it cannot log the call.
  call() { echo '{"cniVersion":"1.0.0"}' | CNI_COMMAND=VERSION "$PROGRAM" 2>/dev/null; }
  expected=$(call)
  plant
  run call
  [ "$status" -eq 0 ]
  [ "$output" = "$expected" ]
  echo "$output" | jq -e '.supportedVersions | index("1.0.0")'
  [ ! -e ran ]
}

@test "the CLI ignores malicious .env, bunfig.toml, tsconfig.json and package.json files" {
  expected=$("$PROGRAM" --help)
  [ -n "$expected" ]
  plant
  run "$PROGRAM" --help
  [ "$status" -eq 0 ]
  [ "$output" = "$expected" ]
  [ ! -e ran ]
}

@test "the malicious files do affect a program built with autoloading" {
  bun="$BATS_TEST_DIRNAME/../../node_modules/.bin/bun"
  [ -x "$bun" ] || skip "Bun is not installed: make npm"
  echo 'console.log(process.env["HOSTILE"] ?? "clean");' >program.ts
  "$bun" build --compile --outfile=autoloading program.ts
  plant
  run ./autoloading
  [ "$output" = 1 ]
  [ -e ran ]
}

@test "a missing system library is not loaded from the working directory" {
  [ "$(id -u)" -eq 0 ] || skip "needs root"
  library=$(ldconfig -p | awk '/libnftables.so.1 / { print $NF; exit }')
  cp -L "$library" libnftables.so.1
  run unshare --mount sh -c 'mount --bind /dev/null "$(readlink -f "$1")"; exec "$2" lab up --nodes 1' sh "$library" "$PROGRAM"
  [ "$status" -eq 1 ]
  [[ "$output" == *"install the library (Debian: libnftables1, Fedora: nftables)"* ]]
}
