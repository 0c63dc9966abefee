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
