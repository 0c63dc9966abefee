# What the .deb and the .rpm do around their files; packaging/steps.ts makes the scripts of both from it.

unit=dcos-net-agent.service
administrator=/etc/systemd/system
# The program, for as long as containers keep something of ours in the kernel after it is removed.
kept=/var/lib/dcos-net/cleanup

with_systemd() { [ -d /run/systemd/system ]; }

# Debian lets the administrator forbid that packages start or stop services (invoke-rc.d(8)).
control_unit() {
  if command -v deb-systemd-invoke >/dev/null; then deb-systemd-invoke "$@"; else systemctl "$@"; fi
}

# On a host that was set up with the archive. A unit that was copied to where packages have theirs goes on as it is,
# where those of the administrator are; and logrotate refuses two files for one log.
before_first_install() {
  for directory in /usr/lib/systemd/system /lib/systemd/system; do
    if [ -f "$directory/$unit" ] && [ ! -e "$administrator/$unit" ]; then
      mkdir -p "$administrator"
      mv "$directory/$unit" "$administrator/$unit"
    fi
  done
  if [ -f /etc/logrotate.d/dcos-net.logrotate ] && [ ! -e /etc/logrotate.d/dcos-net ]; then
    mv /etc/logrotate.d/dcos-net.logrotate /etc/logrotate.d/dcos-net
  fi
}

# Where containerd, CRI-O and Mesos look for plugins, whatever the distribution. The package itself has no files there:
# dpkg would take /opt with the last of them.
common=/opt/cni/bin

link_plugins() {
  mkdir -p "$common"
  for plugin in $(find /usr/lib/cni /usr/libexec/cni -lname '*/bin/dcos-net' -o -lname '*/dcos-net/cni-relay' 2>/dev/null); do
    [ -e "$common/${plugin##*/}" ] || ln -sf "$(readlink -f "$plugin")" "$common/${plugin##*/}"
  done
}

unlink_plugins() {
  [ -d "$common" ] || return 0
  find "$common" -maxdepth 1 \( -lname /usr/bin/dcos-net -o -lname /usr/lib/dcos-net/cni-relay \) -delete
  rmdir "$common" "${common%/*}" 2>/dev/null || true
}

# Nothing starts that didn't run before.
after_install() {
  rm -f "$kept"
  link_plugins
  if [ -f "$administrator/$unit" ]; then
    echo "$administrator/$unit is your own and stays in force; without it, the package's is"
  fi
  # Plugins that `dcos-net cni install` has put there, under names of reference plugins perhaps, are as new as the rest.
  if [ -e "$common/.dcos-net.json" ]; then
    dcos-net cni install >/dev/null || echo "the plugins in $common are still the old ones: dcos-net cni install"
  fi
  if with_systemd; then
    systemctl daemon-reload || true
    if systemctl --quiet is-active "$unit"; then control_unit restart "$unit" || true; fi
  elif agent=$(running_agent); then
    echo "process $agent is still the old agent: end it and start it again; containers don't notice"
  fi
}

# The process number of an agent that systemd knows nothing of.
running_agent() {
  agent=$(cat /run/dcos-net/agent.pid 2>/dev/null) || return 1
  case $(readlink "/proc/$agent/exe") in */dcos-net | */dcos-net\ \(deleted\)) echo "$agent" ;; *) return 1 ;; esac
}

stop_agent() {
  if with_systemd; then
    systemctl --quiet disable "$unit" || true
    control_unit stop "$unit" || true
  fi
  agent=$(running_agent) || return 0
  kill -TERM "$agent"
  for _ in $(seq 300); do
    [ -e "/proc/$agent" ] || return 0
    sleep 0.1
  done
  echo "process $agent, the agent, doesn't end"
}

# Takes out of the kernel what no container uses. What the node remembers stays, and so do its settings.
before_removal() {
  stop_agent
  for lab in $(dcos-net lab list --json 2>/dev/null | grep -o '"[^"]*"' | tr -d '"'); do
    dcos-net lab down --lab "$lab" || true
  done
  dcos-net cleanup && return 0
  mkdir -p "${kept%/*}"
  ln -f /usr/bin/dcos-net "$kept" 2>/dev/null || cp /usr/bin/dcos-net "$kept"
  echo "when no container needs it any more, this removes the rest: $kept cleanup"
}

after_removal() {
  unlink_plugins
  # A runtime ends no container without the plugins that have connected it.
  if [ -x "$kept" ]; then "$kept" cni install >/dev/null || true; fi
  if with_systemd; then systemctl daemon-reload || true; fi
}

# Networks whose addresses our plugins have handed out, once all are given back.
forget_networks() {
  leases=/var/lib/cni/networks
  for index in "$leases"/.dcos-net/*; do
    network=$leases/${index##*/}
    [ ! -d "$network" ] || ls "$network" | grep -vqE '^(lock|last_reserved_ip[.][0-9]+)$' || rm -r "$network"
  done
  rm -rf "$leases/.dcos-net"
}

# The host as if there had never been a dcos-net.
after_purge() {
  if [ -x "$kept" ]; then "$kept" cleanup || echo "what is left goes with the next start of this machine"; fi
  rm -rf /etc/dcos-net /var/lib/dcos-net /var/log/dcos-net /run/dcos-net
  rm -rf "$administrator/$unit" "$administrator/$unit.d"
  # Those that `cni install` had put aside are back.
  unlink_plugins
  forget_networks
  # Folders that the agent has made, unless somebody needs them.
  for directory in /etc/cni/net.d /etc/cni /var/lib/cni/networks /var/lib/cni; do
    dpkg-query --search "$directory" >/dev/null 2>&1 || rmdir "$directory" 2>/dev/null || true
  done
  if with_systemd; then systemctl daemon-reload || true; fi
}
