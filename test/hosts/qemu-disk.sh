# Installs /dcos-net.deb, and packs the sandbox's root as /disks/root.img with /disks/initrd. Runs in the sandbox.
set -eu

dpkg --install /dcos-net.deb
rm /dcos-net.deb
mktirfs -o /disks/initrd -m no -M no --include-modules=virtio_pci,virtio_blk,crc32c_generic,ext4 "$(ls /lib/modules)"

# A bind mount shows the root without the file systems that are mounted below it.
mkdir /disks/root
mount --bind / /disks/root
mke2fs -q -t ext4 -O ^has_journal -d /disks/root /disks/root.img 3G
