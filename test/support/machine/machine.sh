# The init process of a test machine, which has its own mount, network and PID namespaces. The script blocks on stdin.
# When the test process exits for any reason, the pipe closes, the script exits, and the kernel destroys all of the
# machine's processes, mounts, links and rules.
set -e

# In-memory overlays capture writes to /etc, /opt, /var/lib and /var/log.
mount -t tmpfs -o mode=755 machine /run
mkdir -p /run/netns /run/lock /run/tmp /run/test
for directory in /etc /opt /var/lib /var/log; do
  mkdir -p "/run/layers$directory/upper" "/run/layers$directory/work"
  mount -t overlay -o "lowerdir=$directory,upperdir=/run/layers$directory/upper,workdir=/run/layers$directory/work" \
    overlay "$directory"
done

# Packages install their own CNI networks, and containerd uses the first one it finds. The leases of the host's own
# containers would look like leaks.
rm -rf /etc/cni/net.d /var/lib/cni
mkdir -p /etc/cni/net.d

# Install the plugins from the directory in the first argument, keeping their names.
mkdir -p /opt/cni/bin
for plugin in "$1"/* "$1"/.dcos-net-program; do
  [ -f "$plugin" ] || continue
  : >"/opt/cni/bin/${plugin##*/}"
  echo "${plugin// /\\040} /opt/cni/bin/${plugin##*/} none bind"
done >/run/layers/plugins.fstab
# The suites start hundreds of machines, so one process mounts all plugins.
mount --all --fstab /run/layers/plugins.fstab

# Start the CNI server for relay plugins, as the agent would. It also exits when stdin closes.
if [ -e /opt/cni/bin/.dcos-net-program ]; then
  mkdir /run/dcos-net
  exec 3<&0
  read -r said < <(exec -a dcos-net-cni-server /opt/cni/bin/.dcos-net-program <&3)
  [ "$said" = ready ]
fi

ip link set lo up
# A test that connects several machines creates their links itself.
if [ "${UPLINK:-yes}" = no ]; then
  echo ready
  read -r _ || true
  exit
fi

# Create one uplink to an external network that has no routes to containers.
echo 0 >/proc/sys/net/ipv4/ip_forward
echo 0 >/proc/sys/net/ipv6/conf/all/forwarding
ip netns add internet
ip -batch - <<END
link add up0 type veth peer name wan0 netns internet
address add 198.51.100.1/24 dev up0
address add 2001:db8:51::1/64 dev up0 nodad
link set up0 up
route add default via 198.51.100.2
END
ip -n internet -batch - <<END
link set lo up
address add 198.51.100.2/24 dev wan0
address add 2001:db8:51::2/64 dev wan0 nodad
link set wan0 up
END

echo ready
read -r _ || true
