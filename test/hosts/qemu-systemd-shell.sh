# Completes the root directory of a virtual machine with systemd. Follows a disk script, in that directory.
echo "$1" >etc/hostname
md5sum <etc/hostname | cut -d ' ' -f 1 >etc/machine-id
echo virtio_net >etc/modules-load.d/network.conf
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
systemctl --root=. enable serial-shell
# Without udev, a getty would wait for its device. The other units only cost CPU time.
systemctl --root=. mask getty.target timers.target e2scrub_reap
