# Unit handling for the .deb. Removal keeps the unit's enabled state, and only a purge resets it. deb-systemd-invoke
# honors the administrator's policy-rc.d.

# preinst creates this file if the package is reinstalled after a removal. postinst needs the file, because its own
# arguments do not distinguish a reinstallation from an upgrade.
reinstall_marker=/run/dcos-net.reinstall

control_unit() { deb-systemd-invoke "$1" "$unit" || true; }

# The package never enables the unit; `dcos-net init` and `dcos-net join` do. Record the unit's symlinks, so that a
# purge can remove them.
register_unit() { deb-systemd-helper update-state "$unit" >/dev/null || true; }

start_if_enabled() {
  if with_systemd && ! runs_in_dcos_unit && deb-systemd-helper --quiet is-enabled "$unit"; then control_unit start; fi
}

resume_after_reinstall() {
  [ -e "$reinstall_marker" ] || return 0
  rm "$reinstall_marker"
  start_if_enabled
}

# A unit file in /etc/systemd/system outlives the package. Disable the unit, because it would restart
# endlessly without the executable.
disable_local_unit() {
  if [ -f "$local_units/$unit" ]; then deb-systemd-helper disable "$unit" >/dev/null || true; fi
}

purge_unit() {
  if command -v deb-systemd-helper >/dev/null; then deb-systemd-helper purge "$unit" >/dev/null || true; fi
}

# A copy of the outgoing executable during a downgrade. The rollback runs after the earlier package is unpacked, so that
# the agent is absent no longer than in a restart.
rollback_program=/var/lib/dcos-net/rollback

# Takes the version of the incoming package. This step cannot refuse a downgrade: if it fails, dpkg runs the incoming
# package's script instead, and continues.
before_replacement() {
  rm -f "$rollback_program"
  if runs_in_dcos_unit || [ ! -d "${rollback_program%/*}" ]; then return 0; fi
  dpkg --compare-versions "${1%-*}" lt "$(dcos-net --version)" || return 0
  ln /usr/bin/dcos-net "$rollback_program" 2>/dev/null || cp /usr/bin/dcos-net "$rollback_program"
}

after_replacement() {
  [ -x "$rollback_program" ] || return 0
  was_active=false
  if with_systemd && systemctl --quiet is-active "$unit"; then
    was_active=true
    systemctl daemon-reload || true
  elif running_agent >/dev/null; then
    # The package could not start this agent again.
    echo "before you restart the agent, run: $rollback_program rollback $1"
    return 0
  fi
  if "$rollback_program" rollback "$1" --yes; then
    rm "$rollback_program"
  else
    echo "this host is NOT prepared for version $1; reinstall the newer package, or run: $rollback_program rollback $1" >&2
  fi
  # policy-rc.d did not prevent the stop, so it must not prevent the start.
  if "$was_active"; then systemctl --no-block start "$unit" || true; fi
}
