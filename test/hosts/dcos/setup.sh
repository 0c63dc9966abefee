# Runs one preparation step of dcos-net.service, unless its result already exists.
set -eu

# A container shares the test machine's kernel, which may lack IPVS and dummy links.
if [ -e /run/systemd/container ]; then
  case "$*" in
    modprobe* | *ipvs* | *net.ipv4.vs.*) exit ;;
    *dummy) set -- "${@/dummy/bridge}" ;;
  esac
fi

case "$*" in
  iptables* | ip6tables*) "${@/#-[AI]/-C}" 2>/dev/null || "$@" ;;
  "ip link add "*) [ -e "/sys/class/net/$4" ] || "$@" ;;
  "ip addr add "*) ip addr replace "${@:4}" ;;
  *) "$@" ;;
esac
