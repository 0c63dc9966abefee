# The start of PID 1 of the QEMU host. serial-shell.sh is appended to it.
export PATH=/usr/sbin:/usr/bin HOME=/root

mountpoint -q /proc || mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup /sys/fs/cgroup
mount -t bpf bpf /sys/fs/bpf
mount -t tmpfs -o mode=755 run /run
ln -s /proc/self/fd /dev/fd
hostname vm
ip link set lo up
