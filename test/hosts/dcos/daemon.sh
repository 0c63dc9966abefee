# Stands in for the DC/OS daemon. Like the daemon, it takes the publisher switches from ERL_FLAGS, always occupies TCP
# port 62501 and configures the tunnel, and leaves its kernel state in place when it exits.
#
# In the virtual machine, the script acts as a single Erlang process, which a migration converts while it runs. In a
# container, it acts as a wrapper whose children outlive it, which a migration must kill.
set -eu

if [ "$1" = eval ]; then
  # The only expression that anything evaluates converts the running daemon to a publisher.
  kill -USR1 "$MAINPID"
  until busybox wget -qO /dev/null http://127.0.0.1:62081/v1/vips; do sleep 1; done
  echo '{dcos_net,converted}'
  exit
fi

[ "$1" = foreground ] || exit 64
package=/opt/mesosphere/active/dcos-net
. /opt/mesosphere/environment
. /opt/mesosphere/etc/dns_config
. "$package/cluster.sh"
flags=" ${ERL_FLAGS:-} "
is_off() { [[ $flags = *" $1 false "* ]]; }

child=()
if [ ! -e /run/systemd/container ]; then
  printf beam.smp >/proc/$$/comm
  child=(setpriv --pdeathsig KILL)
fi

# A publisher also writes the tunnel's entries. Here it waits for the agent, so that it cannot hide a missing tunnel.
if is_off "-dcos_l4lb enable_networking"; then
  { until ip route | grep -q 'via .* dev vtep1024'; do sleep 5; done; configure_tunnel; exec "${child[@]}" sleep infinity; } &
else
  configure_tunnel
fi

# The ipset and the services need a kernel with IPVS.
if ! is_off "-dcos_l4lb enable_networking" && [ -e /proc/net/ip_vs ]; then
  ipset create -exist dcos-l4lb hash:ip,port counters
  ipset create -exist dcos-l4lb-ipv6 hash:ip,port family inet6 counters
  ipset add -exist dcos-l4lb "$VIP,tcp:80"
  for chain in OUTPUT PREROUTING; do
    for pair in iptables:dcos-l4lb ip6tables:dcos-l4lb-ipv6; do
      "$package/dcos-net/bin/dcos-net-setup.py" "${pair%:*}" -w -t nat -I $chain -m set --match-set "${pair#*:}" dst,dst \
        -m comment --comment "Skip DC/OS L4LB traffic" -j RETURN
    done
  done
  ip route replace local "$VIP" dev minuteman table local scope host
  ipvsadm -Ln -t "$VIP:80" >/dev/null 2>&1 || ipvsadm -A -t "$VIP:80" -s wlc
  for backend in $BACKENDS; do
    ipvsadm -Ln -t "$VIP:80" | grep -qF " $backend:80 " || ipvsadm -a -t "$VIP:80" -r "$backend:80" -m
  done
fi

port=62080
[[ ! $flags =~ \ -dcos_rest\ port\ ([0-9]+)\  ]] || port=${BASH_REMATCH[1]}
serve() { exec "${child[@]}" busybox httpd -f -p "$1" -h "$package/api"; }
serve 62501 &
serve "127.0.0.1:$port" &
listeners=$!
if ! is_off "-dcos_dns udp_server_enabled" || ! is_off "-dcos_dns tcp_server_enabled"; then
  # --no-daemon keeps the user and group, and thereby the parent-death signal.
  "${child[@]}" dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces \
    --listen-address=198.51.100.{1,2,3} --server="${RESOLVERS/:/#}" --host-record=ready.spartan,127.0.0.1 \
    --host-record="$VIP_NAME,$VIP" --host-record=old-daemon.spartan,127.0.0.2 &
  listeners+=" $!"
fi

is_converted=no
trap is_converted=yes USR1
# A port conflict is fatal, as it is for the daemon.
wait -n || true
[ $is_converted = yes ] || exit 1
kill -KILL $listeners
wait $listeners || true
serve 127.0.0.1:62081 &
wait
