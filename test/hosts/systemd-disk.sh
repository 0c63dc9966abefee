# Creates the disk of a systemd host in /disks/NAME. Runs in the sandbox.
#
#   systemd-disk.sh NAME ADDRESS GATEWAY DNS
set -eu

name=$1 address=$2 gateway=$3 dns=$4
mkdir -p "/disks/$name"/{upper,work,root,docker,containerd,containers}
cd "/disks/$name"
mount -t overlay -o lowerdir=/image,upperdir=upper,workdir=work "$name" root
cd root

echo "$name" >etc/hostname
md5sum <etc/hostname | cut -d ' ' -f 1 >etc/machine-id
ln -s ../run/systemd/resolve/stub-resolv.conf etc/resolv.conf
cat >etc/systemd/network/10-lan.network <<END
[Match]
Name=host0
[Network]
Address=$address/24
Gateway=$gateway
DNS=$dns
IPv6AcceptRA=no
END

# The hosts have no cgroup controllers, and may lack the capability to raise resource limits.
cat >etc/containers/containers.conf <<END
[containers]
pids_limit = 0
default_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]
[network]
network_backend = "cni"
cni_plugin_dirs = ["/opt/cni/bin", "/usr/lib/cni"]
END

systemctl --root=. enable systemd-networkd systemd-resolved nftables podman-restart
# binfmt_misc is shared with the test machine. The other units only cost CPU time.
systemctl --root=. mask systemd-binfmt console-getty timers.target e2scrub_reap podman-auto-update podman haproxy
