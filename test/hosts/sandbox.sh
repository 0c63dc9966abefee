# Replaces the root of a test machine with a writable in-memory copy of an image. Afterwards, /image is the read-only
# image, /disks is an empty tmpfs, and /sys/fs/cgroup is the cgroup v2 hierarchy.
#
#   sandbox.sh IMAGE [NAME PATH]...
#
# Each additional image is mounted read-only at /images/NAME.
set -eu

image=$1
shift
mkdir -p /run/sandbox/{image,upper,work,root}
cd /run/sandbox
mount --bind -o ro "$image" image
mount -t overlay -o lowerdir=image,upperdir=upper,workdir=work sandbox root
cd root
mkdir image disks old
mount --bind ../image image
while [ $# -gt 0 ]; do
  mkdir -p "images/$1"
  mount --bind -o ro "$2" "images/$1"
  shift 2
done
mount -t tmpfs -o mode=755 disks disks
mount -t tmpfs -o mode=755 run run
mkdir run/tmp
mount -t proc proc proc
mount -t sysfs sysfs sys
mount --rbind /dev dev

# Prefer an existing mount: a new one would reset the options of the hierarchy for the whole machine.
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  mount --bind /sys/fs/cgroup sys/fs/cgroup
elif [ -e /sys/fs/cgroup/unified/cgroup.controllers ]; then
  mount --bind /sys/fs/cgroup/unified sys/fs/cgroup
else
  mount -t cgroup2 cgroup sys/fs/cgroup
fi

pivot_root . old
umount --lazy /old
