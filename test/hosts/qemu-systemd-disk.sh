# Creates the root directory of the Debian 11 virtual machine in /disks/NAME/root. Runs in the sandbox.
#
#   qemu-systemd-disk.sh NAME
set -eu

mkdir -p "/disks/$1"/{upper,work,root}
cd "/disks/$1"
mount -t overlay -o lowerdir=/images/debian11,upperdir=upper,workdir=work vm root
TMPDIR=/tmp chroot root mktirfs -o /initrd -m no -M no --include-modules=virtio_pci,virtio_blk,crc32c_generic,ext4 "$(ls root/lib/modules)"
mv root/initrd .
cp root/boot/vmlinuz-* vmlinuz
cd root

: >etc/resolv.conf
cat >etc/systemd/system/dhcp.service <<END
[Unit]
Wants=network-online.target
Before=network-online.target
[Service]
Type=forking
ExecStart=/sbin/dhclient -4 eth0
[Install]
WantedBy=multi-user.target
END
systemctl --root=. enable dhcp
systemctl --root=. mask systemd-timesyncd ipvsadm
