# Stands in for DC/OS's watchdog: kills the main process of dcos-net.service after two failed rounds, a minute apart.
set -u

failures=0
while sleep 60; do
  if is-ready 198.51.100.1 || is-ready 198.51.100.2 || is-ready 198.51.100.3; then
    failures=0
  elif ((++failures == 2)); then
    failures=0
    systemctl kill --signal SIGKILL --kill-who main dcos-net.service
  fi
done
