# Unit handling for the .rpm. RPM has no purge step, so removal disables the unit.

control_unit() { systemctl "$1" "$unit" || true; }

disable_unit() {
  if with_systemd; then systemctl --quiet disable "$unit" || true; fi
}
