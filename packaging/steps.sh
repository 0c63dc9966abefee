# Installation steps shared by the .deb and the .rpm. Each format defines its own control_unit.

unit=dcos-net-agent.service
local_units=/etc/systemd/system
# A copy of the executable, kept after removal if containers still use its network resources.
cleanup_program=/var/lib/dcos-net/cleanup

# On a host that was migrated from DC/OS in the DC/OS mode, the agent runs from this copy of the executable. The package
# must then leave the agent, its settings and its state alone.
migrated_program=/opt/dcos-net/bin/dcos-net

runs_in_dcos_unit() { grep -qs "^ExecStart=.* $migrated_program " "$local_units"/dcos-net.service.d/*.conf; }

with_systemd() { [ -d /run/systemd/system ]; }

# Adopts an installation from the archive. Its unit file becomes a local override, so the package does not overwrite it.
# Its logrotate file is renamed, because logrotate rejects two entries for one log.
before_first_install() {
  for directory in /usr/lib/systemd/system /lib/systemd/system; do
    if [ -f "$directory/$unit" ] && [ ! -e "$local_units/$unit" ]; then
      mkdir -p "$local_units"
      mv "$directory/$unit" "$local_units/$unit"
    fi
  done
  if [ -f /etc/logrotate.d/dcos-net.logrotate ] && [ ! -e /etc/logrotate.d/dcos-net ]; then
    mv /etc/logrotate.d/dcos-net.logrotate /etc/logrotate.d/dcos-net
  fi
}

# The default plugin directory of containerd, CRI-O and Mesos. The package owns no files there, because dpkg would
# remove /opt along with the last one.
plugin_dir=/opt/cni/bin
relay=/usr/lib/dcos-net/cni-relay
reference_plugins="bridge firewall host-local loopback portmap"

is_relay_copy() { [ -n "$(find "$1" -type f -size -128k 2>/dev/null)" ] && grep -qF .dcos-net-program "$1"; }

# Adds the reference plugins that are missing, and updates those added earlier. They are copies, because a later `cp` of
# the reference plugins would write through a link. If `cni install` manages the directory, it does the same.
provide_reference_plugins() {
  [ ! -e "$plugin_dir/.dcos-net.json" ] || return 0
  for name in $reference_plugins; do
    plugin=$plugin_dir/$name
    if [ -e "$plugin" ] || [ -L "$plugin" ]; then
      is_relay_copy "$plugin" || continue
    fi
    if [ -f "$relay" ]; then
      cp "$relay" "$plugin.$$.tmp"
      chmod 755 "$plugin.$$.tmp"
      mv -f "$plugin.$$.tmp" "$plugin"
    elif [ "$name" = loopback ]; then
      ln -sf /usr/bin/dcos-net "$plugin"
    fi
  done
}

link_plugins() {
  mkdir -p "$plugin_dir"
  for plugin in $(find /usr/lib/cni /usr/libexec/cni -lname '*/bin/dcos-net' -o -lname '*/dcos-net/cni-relay' 2>/dev/null); do
    [ -e "$plugin_dir/${plugin##*/}" ] || ln -sf "$(readlink -f "$plugin")" "$plugin_dir/${plugin##*/}"
  done
}

unlink_plugins() {
  [ -d "$plugin_dir" ] || return 0
  backup_dir=${plugin_dir%/*}/.${plugin_dir##*/}.dcos-net-saved
  for directory in "$plugin_dir" "$backup_dir"; do
    [ ! -d "$directory" ] || find "$directory" -maxdepth 1 \( -lname /usr/bin/dcos-net -o -lname "$relay" \) -delete
  done
  for name in $reference_plugins; do
    if [ ! -e "$plugin_dir/.dcos-net.json" ] && is_relay_copy "$plugin_dir/$name"; then rm "$plugin_dir/$name"; fi
  done
  rmdir "$backup_dir" "$plugin_dir" "${plugin_dir%/*}" 2>/dev/null || true
}

# Restarts the agent only if it is running.
after_install() {
  rm -f "$cleanup_program"
  link_plugins
  provide_reference_plugins
  if [ -f "$local_units/$unit" ]; then
    echo "$local_units/$unit overrides the packaged unit; delete it to use the packaged one"
  fi
  # Update plugins that were copied by `dcos-net cni install`.
  if [ -e "$plugin_dir/.dcos-net.json" ]; then
    dcos-net cni install >/dev/null || echo "cannot update the plugins in $plugin_dir; run: dcos-net cni install"
  fi
  if runs_in_dcos_unit; then
    if with_systemd; then systemctl daemon-reload || true; fi
    echo "the agent still runs from $migrated_program; to upgrade it, run: /usr/bin/dcos-net migrate apply"
  elif with_systemd; then
    systemctl daemon-reload || true
    if systemctl --quiet is-active "$unit"; then control_unit restart; fi
  elif agent=$(running_agent); then
    echo "the agent (PID $agent) is still running the previous version; restart it (container traffic is not interrupted)"
  fi
}

# Prints the PID of a running agent, even if systemd did not start it.
running_agent() {
  agent=$(cat /run/dcos-net/agent.pid 2>/dev/null) || return 1
  case $(readlink "/proc/$agent/exe") in */dcos-net | */dcos-net\ \(deleted\)) echo "$agent" ;; *) return 1 ;; esac
}

stop_agent() {
  if with_systemd; then
    control_unit stop
    (unit=dcos-net-dns-failover.service && control_unit stop)
  fi
  agent=$(running_agent) || return 0
  kill -TERM "$agent"
  for _ in $(seq 300); do
    [ -e "/proc/$agent" ] || return 0
    sleep 0.1
  done
  echo "the agent (PID $agent) did not exit within 30 seconds"
}

# Removes the kernel resources that no container uses. State and settings are kept.
before_removal() {
  runs_in_dcos_unit || stop_agent
  for lab in $(dcos-net lab list --json 2>/dev/null | grep -o '"[^"]*"' | tr -d '"'); do
    dcos-net lab down --lab "$lab" || true
  done
  if runs_in_dcos_unit; then
    echo "the agent keeps running in dcos-net.service; to roll back, run: $migrated_program migrate undo"
    return 0
  fi
  if [ -e /var/lib/dcos-net/migration.json ]; then
    echo "this DC/OS host now has no cluster DNS; reinstall the package, then run: dcos-net migrate undo"
  fi
  dcos-net cleanup && return 0
  # The cleanup may have failed early, and the host must still resolve names without the agent.
  dcos-net dns remove >/dev/null || true
  mkdir -p "${cleanup_program%/*}"
  ln -f /usr/bin/dcos-net "$cleanup_program" 2>/dev/null || cp /usr/bin/dcos-net "$cleanup_program"
  echo "some network resources are still in use; after stopping all containers, run: $cleanup_program cleanup"
}

after_removal() {
  unlink_plugins
  # A runtime needs the plugins to stop the remaining containers.
  if [ -x "$cleanup_program" ]; then "$cleanup_program" cni install >/dev/null || true; fi
  if with_systemd; then systemctl daemon-reload || true; fi
}

# Removes the lease directories of dcos-net networks that have no leases left.
remove_empty_networks() {
  leases=/var/lib/cni/networks
  for index in "$leases"/.dcos-net/*; do
    network=$leases/${index##*/}
    [ ! -d "$network" ] || ls "$network" | grep -vqE '^(lock|last_reserved_ip[.][0-9]+)$' || rm -r "$network"
  done
  rm -rf "$leases/.dcos-net"
}

# Removes only the files that dcos-net defines. Keys, certificates and other files of the administrator stay.
remove_settings() {
  settings=/etc/dcos-net
  [ -d "$settings" ] || return 0
  for name in config.json nodes.json overlay.json overlay-network.json secret secret.secondary mesos-token tasks \
    .membership.json; do
    rm -rf "${settings:?}/$name"
  done
  find "$settings" -depth -type d -empty -exec rmdir {} \; 2>/dev/null
  [ ! -d "$settings" ] || echo "kept $settings, because it contains files that dcos-net did not create"
}

# A local unit file would fail without the executable. Drop-ins are harmless, and only an administrator creates them.
remove_local_unit() {
  if [ -e "$local_units/$unit" ]; then
    rm -f "$local_units/$unit"
    echo "removed $local_units/$unit"
  fi
  [ ! -d "$local_units/$unit.d" ] || echo "kept the drop-ins in $local_units/$unit.d"
}

# Removes all state, settings and logs. If resources are still in use, keeps the cleanup program and the Docker records,
# because Docker cannot remove a network without its driver.
after_purge() {
  if runs_in_dcos_unit || [ -e /var/lib/dcos-net/migration.json ]; then
    echo "kept the settings and the state, because \`dcos-net migrate undo\` needs them"
    return 0
  fi
  if [ -x "$cleanup_program" ] && ! "$cleanup_program" cleanup; then
    find /var/lib/dcos-net/ -mindepth 1 -maxdepth 1 ! -name cleanup ! -name docker -exec rm -rf {} +
    echo "to finish the purge, stop all containers and run: $cleanup_program cleanup --state"
  else
    rm -rf /var/lib/dcos-net
  fi
  remove_settings
  rm -rf /var/log/dcos-net /run/dcos-net
  remove_local_unit
  # The cleanup has restored any links that `cni install` had replaced.
  unlink_plugins
  remove_empty_networks
  # Remove directories that the agent created, if they are empty and no package owns them.
  for directory in /etc/cni/net.d /etc/cni /var/lib/cni/networks /var/lib/cni; do
    dpkg-query --search "$directory" >/dev/null 2>&1 || rmdir "$directory" 2>/dev/null || true
  done
  if with_systemd; then systemctl daemon-reload || true; fi
}
