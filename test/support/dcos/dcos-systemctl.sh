#!/bin/bash
# Emulates the systemctl commands that `dcos-net migrate` uses. A unit is either a script in /run/test/units or a unit
# file in /etc/systemd/system. Unit files and drop-ins support ExecStartPre, ExecStart, KillSignal and negated path
# conditions. Changes take effect without a reload, starts do not wait, and units do not restart automatically.
# systemd completes a job even if its client is killed.
[ "$1" = --job ] || exec setsid --fork --wait "$0" --job "$@"
units=/run/test/units
words=()
for word; do [[ $word = -* ]] || words+=("$word"); done
verb=${words[0]} unit=${words[1]}
process=$units/$unit.pid
file=/etc/systemd/system/$unit

running() { [ -f "$process" ] && grep -qs '^State:.[RSDT]' "/proc/$(cat "$process")/status"; }
definition() {
  local path
  for path in "$file" "$file.d"/*.conf; do
    [ ! -f "$path" ] || printf '# %s\n%s\n\n' "$path" "$(cat "$path")"
  done
}
# Prints the values of a directive. An empty assignment discards the earlier values.
values() { definition | sed -n "s/^$1=//p" | awk '$0 == "" { n = 0; next } { v[n++] = $0 } END { for (i = 0; i < n; i++) print v[i] }'; }
exists() {
  local path
  for path in $(values "$1" | sed -n 's/^!//p'); do [ -e "$path" ] && return 0; done
  return 1
}
script() {
  [ -f "$file" ] || { cat "$units/$unit"; return; }
  values ExecStartPre | sed 's/^[^-].*/& || exit/; s/^-//'
  echo "exec $(values ExecStart | sed 's/[$][$]/$/g')"
}
start() {
  running || exists ConditionPathExists && return
  exists AssertPathExists && { echo "Assertion failed on job for $unit." >&2; exit 1; }
  script >"$units/$unit.run"
  setsid bash "$units/$unit.run" >>"$units/$unit.log" 2>&1 </dev/null &
  echo $! >"$process"
}
stop() {
  local signal=${1:-$(values KillSignal | tail -n 1)}
  # A script stands in for the DC/OS daemon, whose unit kills it.
  [ -f "$file" ] || [ "$unit" != dcos-net.service ] || signal=SIGKILL
  if running; then
    if [ "$signal" = SIGKILL ]; then kill -KILL -- "-$(cat "$process")"; else kill -TERM "$(cat "$process")"; fi
    while running; do sleep 0.02; done
  fi
  rm -f "$process"
}

case $verb in
  daemon-reload | reset-failed) exit 0 ;;
  is-active) running || exit 3 ;;
  is-enabled) [ -e "$units/$unit.enabled" ] || exit 1 ;;
esac
[ -f "$units/$unit" ] || [ -f "$file" ] || {
  echo "Unit $unit not found." >&2
  exit 5
}
# systemd merges concurrent jobs for one unit. The started process must not inherit the lock.
exec 9>"$units/$unit.lock"
flock 9
case $verb in
  cat) [ ! -f "$file" ] || definition ;;
  enable) touch "$units/$unit.enabled" ;;
  disable) rm -f "$units/$unit.enabled" ;;
  start) start 9>&- ;;
  stop) stop ;;
  kill) stop SIGKILL ;;
  restart) stop; start 9>&- ;;
  try-restart) ! running || { stop; start 9>&-; } ;;
esac
flock -u 9
exit 0
