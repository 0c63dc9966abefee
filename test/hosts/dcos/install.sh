# Turns a Debian root into a DC/OS host. Runs in a chroot, after the packages have been written.
#
#   install.sh PACKAGE...
set -eu

for tool in iptables ip6tables; do update-alternatives --quiet --set $tool /usr/sbin/$tool-legacy; done
for id in cni--1 cni--2; do
  mkdir /opt/mesosphere/packages/$id
  cp /usr/lib/cni/{bridge,host-local,loopback} /opt/mesosphere/packages/$id
done
/opt/mesosphere/pkgpanda "$@"

cd /etc/systemd/system
printf '[Install]\nWantedBy=multi-user.target\n' >dcos.target
# Docker's only relevant effect is its forwarding setup.
cat >docker.service <<END
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=-/sbin/modprobe br_netfilter
ExecStart=/sbin/sysctl -w net.ipv4.ip_forward=1
ExecStart=/usr/sbin/iptables --wait -P FORWARD DROP
[Install]
WantedBy=multi-user.target
END
# Flatcar's /usr is read-only.
cat >read-only-usr.service <<END
[Unit]
ConditionVirtualization=!container
Before=dcos-net.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/mount --bind -o ro /usr /usr
[Install]
WantedBy=multi-user.target
END
# A container has a static address, so this unit replaces resolv.conf at boot in place of a DHCP client.
[ -e dhcp.service ] || cat >dhcp.service <<END
[Unit]
Before=dcos-net.service dcos-gen-resolvconf.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'rm -f /etc/resolv.conf; echo nameserver 192.168.7.1 | tee /run/resolv.conf.dhcp >/etc/resolv.conf'
[Install]
WantedBy=multi-user.target
END
[ ! -d /etc/dhcp ] || { mkdir -p /etc/dhcp/dhclient-exit-hooks.d; echo 'cp /etc/resolv.conf /run/resolv.conf.dhcp' >/etc/dhcp/dhclient-exit-hooks.d/record; }
for unit in docker.socket containerd.service podman-restart.service nftables.service systemd-resolved.service; do
  ln -sf /dev/null $unit
done
rm -f multi-user.target.wants/docker.service
for unit in dcos.target docker.service read-only-usr.service dhcp.service; do
  ln -sf "$PWD/$unit" multi-user.target.wants
done
