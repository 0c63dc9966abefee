# Creates the root directory of a virtual machine in /disks/NAME/root, from the image of the systemd hosts and the kernel
# of the QEMU image. Runs in the sandbox.
#
#   qemu-debian12-disk.sh NAME ADDRESS GATEWAY DNS
set -eu

mkdir -p "/disks/$1"/{upper,work,root}
cd "/disks/$1"
mount -t overlay -o lowerdir=/image,upperdir=upper,workdir=work "$1" root
cp -a /images/qemu/usr/lib/modules root/usr/lib
cp /images/qemu/usr/bin/kmod root/usr/sbin/modprobe
cp /images/qemu/boot/vmlinuz-* vmlinuz
# Several disks are created at once, so each needs a private mount.
TMPDIR=/tmp unshare --mount sh -ec 'mount --bind . /images/qemu/tmp; exec chroot /images/qemu "$@"' sh \
  mktirfs -o /tmp/initrd -m no -M no --include-modules=virtio_pci,virtio_blk,crc32c_generic,ext4 "$(ls root/lib/modules)"
cd root

ln -s ../run/systemd/resolve/stub-resolv.conf etc/resolv.conf
echo "DNS=$4" >>etc/systemd/resolved.conf
# systemd-networkd would wait for udev.
cat >etc/systemd/system/lan.service <<END
[Unit]
Wants=network-online.target
Before=network-online.target
[Service]
Type=oneshot
ExecStart=/bin/sh -ec 'ip address add $2/24 dev eth0; ip link set eth0 up; ip route add default via $3'
[Install]
WantedBy=multi-user.target
END
systemctl --root=. enable lan systemd-resolved nftables
systemctl --root=. mask systemd-networkd{,-wait-online} kmod-static-nodes podman{,.socket,-auto-update,-restart} haproxy
