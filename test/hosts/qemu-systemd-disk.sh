# Creates the root directory of the Debian 11 virtual machine in /disks/vm/root, and its cable. Runs in the sandbox.
#
#   qemu-systemd-disk.sh BRIDGE
set -eu

ip tuntap add vm-tap mode tap
ip link set vm-tap master "$1" up

mkdir -p /disks/vm/{upper,work,root}
cd /disks/vm
mount -t overlay -o lowerdir=/images/debian11,upperdir=upper,workdir=work vm root
TMPDIR=/tmp chroot root mktirfs -o /initrd -m no -M no --include-modules=virtio_pci,virtio_blk,crc32c_generic,ext4 "$(ls root/lib/modules)"
mv root/initrd .
cp root/boot/vmlinuz-* vmlinuz
cd root

echo vm >etc/hostname
md5sum <etc/hostname | cut -d ' ' -f 1 >etc/machine-id
: >etc/resolv.conf
echo virtio_net >etc/modules-load.d/network.conf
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
cat >etc/systemd/system/serial-shell.service <<END
[Unit]
DefaultDependencies=no
After=local-fs.target
[Service]
Environment=PATH=/opt/dcos-net/bin:/usr/sbin:/usr/bin HOME=/root
ExecStart=/bin/bash /root/serial-shell.sh
[Install]
WantedBy=sysinit.target
END
systemctl --root=. enable dhcp serial-shell
# Without udev, a getty would wait for its device. The other units only cost CPU time.
systemctl --root=. mask getty.target timers.target e2scrub_reap systemd-timesyncd ipvsadm
