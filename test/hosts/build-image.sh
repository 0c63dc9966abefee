# Builds a root image: the base archive plus Debian packages. Run it in private mount and PID namespaces, and hold a
# lock on the image.
#
#   build-image.sh TREE BASE_ARCHIVE IMAGE PACKAGE...
set -eu

tree=$1 base=$2 image=$3
shift 3
[ ! -d "$image" ] || exit 0

# The image gets its final name only when it is complete. An interrupted build leaves this directory.
root=$image.partial
rm -rf "$root"
mkdir "$root"
tar -C "$root" --zstd -xpf "$base"

mirror=$("$tree/scripts/apt-mirror" debian)
{
  echo "deb $mirror bookworm main"
  # The base archive has security updates, and some packages depend on exact versions.
  if security=$("$tree/scripts/apt-mirror" debian-security); then echo "deb $security bookworm-security main"; fi
} >"$root/etc/apt/sources.list"
apt-config dump | grep -E '^Acquire::(http|https|Check|Retries|ForceIPv)' >"$root/etc/apt/apt.conf.d/90machine" || true
cat /etc/resolv.conf >"$root/etc/resolv.conf"
cat /etc/hosts >"$root/etc/hosts"

printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod 755 "$root/usr/sbin/policy-rc.d"
{
  echo force-unsafe-io
  printf 'path-exclude=/usr/share/%s/*\n' doc info locale man
  printf 'path-exclude=/lib/modules/*/kernel/%s/*\n' sound drivers/{gpu,media,net/ethernet,net/wireless}
} >"$root/etc/dpkg/dpkg.cfg.d/build"

apt_get() {
  chroot "$root" env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive INITRD=No \
    ${http_proxy:+http_proxy="$http_proxy"} ${https_proxy:+https_proxy="$https_proxy"} \
    apt-get --yes --quiet -o Acquire::Languages=none -o Dpkg::Use-Pty=0 "$@"
}
mount -t proc proc "$root/proc"
apt_get update
apt_get install --no-install-recommends "$@"
apt_get clean
umount "$root/proc"

# Packages that tests install must see a default dpkg configuration.
rm -r "$root"/{usr/sbin/policy-rc.d,etc/dpkg/dpkg.cfg.d/build,etc/apt/{sources.list,apt.conf.d/90machine},var/lib/apt/lists/*}
rm -f "$root"/{etc/{resolv.conf,.resolv.conf.*},var/lib/dbus/machine-id}
printf '127.0.0.1 localhost\n::1 localhost\n' >"$root/etc/hosts"
mv "$root" "$image"
