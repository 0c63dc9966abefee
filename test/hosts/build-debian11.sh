# Builds a Debian 11 root image. Run it in private mount and PID namespaces, and hold a lock on the image.
#
#   build-debian11.sh TREE IMAGE PACKAGE...
set -eu

tree=$1 image=$2
shift 2
[ ! -d "$image" ] || exit 0

# The image gets its final name only when it is complete. An interrupted build leaves this directory.
root=$image.partial
rm -rf "$root"
mkdir -p "$root/etc/dpkg/dpkg.cfg.d"
{
  echo force-unsafe-io
  printf 'path-exclude=/usr/share/%s/*\n' doc info locale man
  printf 'path-exclude=/lib/modules/*/kernel/%s/*\n' sound drivers/{gpu,media,net/ethernet,net/wireless}
} >"$root/etc/dpkg/dpkg.cfg.d/build"

debootstrap --variant=minbase bullseye "$root" "$("$tree/scripts/apt-mirror" debian)"

# apt installs the packages, because debootstrap would add initramfs-tools, which conflicts with tiny-initramfs.
apt-config dump | grep -E '^Acquire::(http|https|Check|Retries|ForceIPv)' >"$root/etc/apt/apt.conf.d/90machine" || true
cat /etc/hosts >"$root/etc/hosts"
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod 755 "$root/usr/sbin/policy-rc.d"
mount -t proc proc "$root/proc"
chroot "$root" env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive INITRD=No \
  ${http_proxy:+http_proxy="$http_proxy"} ${https_proxy:+https_proxy="$https_proxy"} \
  apt-get --yes --quiet -o Dpkg::Use-Pty=0 install --no-install-recommends "$@"
umount "$root/proc"

rm -r "$root"/{usr/sbin/policy-rc.d,etc/{resolv.conf,apt/{sources.list,apt.conf.d/90machine}}}
rm -r "$root"/var/{cache/apt/archives/*.deb,lib/apt/lists/*}
printf '127.0.0.1 localhost\n::1 localhost\n' >"$root/etc/hosts"
mv "$root" "$image"
