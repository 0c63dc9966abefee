#!/bin/bash
# Runs in User-mode Linux. Starts an agent in the DC/OS mode while IPVS cannot be loaded, then lets modprobe succeed.
# Like Linux 5.10, the kernel never loads IPVS on demand.
set -eu
mount -t tmpfs tmpfs /var/lib
mkdir -p /run/bin /run/tasks /run/www
for tool in iptables ip6tables; do ln -s "$(command -v $tool-legacy)" /run/bin/$tool; done
cat >/run/kernel-modprobe <<'END'
#!/bin/sh
case "$*" in *IPVS* | *ipvs*) test -e /proc/net/ip_vs || exit 1 ;; esac
PATH=/usr/sbin:/sbin exec /run/uml/modprobe "$@"
END
cat >/run/bin/modprobe <<'END'
#!/bin/sh
test -e /run/installed || { echo "modprobe: FATAL: Module $1 not found" >&2; exit 1; }
PATH=/usr/sbin:/sbin exec /run/uml/modprobe "$@"
END
chmod +x /run/kernel-modprobe /run/bin/modprobe
echo /run/kernel-modprobe >/proc/sys/kernel/modprobe
ip link set lo up
ip link add eth0 up type dummy
ip address add 10.0.0.1/24 dev eth0
echo web >/run/www/index.html
busybox httpd -p 8080 -h /run/www
echo '{"nodes": [{"name": "n1", "address": "10.0.0.1"}]}' >/run/nodes.json
echo '{"tasks": [{"name": "web", "ports": [{"host": 8080, "vips": ["11.0.0.1:80"]}]}]}' >/run/tasks/web.json
echo '{"node": "n1", "migration_mode": "dcos", "dns": "off", "nodes_file": "/run/nodes.json",
  "task_dir": "/run/tasks", "state_dir": "/run/state"}' >/run/config.json
export DCOS_NET_CONFIG=/run/config.json
PATH=/run/bin:$PATH dist/dcos-net agent >/run/agent.log 2>&1 &
agent=$!

# Prints the status once it matches a pattern.
await_status() {
  until dist/dcos-net status --verbose >/run/status 2>&1; grep -q "$1" /run/status; do
    kill -0 $agent || { cat /run/agent.log; exit 1; }
    test $SECONDS -lt 600 || { cat /run/status /run/agent.log; exit 1; }
    sleep 1
  done
  cat /run/status
}

await_status 'Module ip_vs not found'
dist/dcos-net status >/dev/null || echo "status before: $?"
touch /run/installed
await_status '^healthy'
echo "reply: $(curl --silent --retry 60 --retry-all-errors --retry-delay 1 http://11.0.0.1/)"
ipset save dcos-l4lb
iptables-legacy-save
echo "nf_tables modules: $(grep -c nf_tables /proc/modules)"
