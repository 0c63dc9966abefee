#!/bin/bash
# Emulates the systemctl commands that `dcos-net migrate` uses. Each unit is a script in /run/test/units, with a PID
# file next to it while it runs. Drop-ins support only ConditionPathExists.
units=/run/test/units
verb=$1
shift
[ "$1" = --quiet ] && shift
unit=$1
process=$units/$unit.pid

running() { [ -f "$process" ] && kill -0 "$(cat "$process")" 2>/dev/null; }
held() {
  local path
  for path in $(sed -n 's/^ConditionPathExists=!//p' "/etc/systemd/system/$unit.d"/*.conf 2>/dev/null); do
    [ -e "$path" ] && return 0
  done
  return 1
}

case $verb in
  daemon-reload) exit 0 ;;
  is-active) running || exit 3 ;;
  is-enabled) [ -e "$units/$unit.enabled" ] || exit 1 ;;
  cat) [ -f "$units/$unit" ] || exit 1 ;;
esac
[ -f "$units/$unit" ] || {
  echo "Unit $unit not found." >&2
  exit 5
}
case $verb in
  enable) touch "$units/$unit.enabled" ;;
  disable) rm -f "$units/$unit.enabled" ;;
  start)
    running || held || {
      setsid bash "$units/$unit" >>"$units/$unit.log" 2>&1 </dev/null &
      echo $! >"$process"
    }
    ;;
  stop)
    running && {
      pid=$(cat "$process")
      # The DC/OS daemon is killed, whereas this project's agent is stopped gracefully.
      case $unit in dcos-net.service) kill -KILL -- "-$pid" ;; *) kill -TERM "$pid" ;; esac
      while kill -0 "$pid" 2>/dev/null; do sleep 0.02; done
    }
    rm -f "$process"
    ;;
esac
exit 0
