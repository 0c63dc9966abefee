# Activates a set of packages as DC/OS's package manager does: it rebuilds the trees of symbolic links, which loses
# every file that others put there, and replaces the units.
#
#   pkgpanda.sh NAME--ID...
set -eu
shopt -s nullglob

root=/opt/mesosphere units=/etc/systemd/system
role=$(ls /etc/mesosphere/roles)
is_booted() { [ -d /run/systemd/system ]; }

for unit in "$units"/dcos.target.wants/*; do
  if is_booted; then systemctl stop "${unit##*/}"; fi
  rm "$unit" "$units/${unit##*/}"
done

rm -rf "$root"/{active,bin,etc}
mkdir -p "$root"/{active,bin,etc} "$units/dcos.target.wants"
echo "PATH=$root/bin:/usr/bin:/usr/sbin:/bin:/sbin" >"$root/environment"
for id; do
  package=$root/packages/$id
  ln -s "$package" "$root/active/${id%--*}"
  for tree in bin etc "etc_$role"; do
    [ ! -d "$package/$tree" ] || cp --recursive --symbolic-link "$package/$tree/." "$root/${tree%_*}"
  done
  for unit in "$package"/dcos.target.wants/*; do
    cp "$unit" "$units"
    ln -s "$units/${unit##*/}" "$units/dcos.target.wants"
  done
done

if is_booted; then
  systemctl daemon-reload
  systemctl start --no-block dcos.target
fi
