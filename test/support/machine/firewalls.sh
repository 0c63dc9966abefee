# Overlays firewalld and ufw from scripts/install-beside on a test machine's /usr and /etc, and starts D-Bus.
#
#   bash firewalls.sh DIRECTORY-OF-THE-PACKAGES
set -e

mkdir -p /run/dbus /run/layers/usr/upper /run/layers/usr/work
mount -t overlay -o "lowerdir=$1/usr:/usr,upperdir=/run/layers/usr/upper,workdir=/run/layers/usr/work" overlay /usr
cp -r "$1/etc/firewalld" "$1/etc/ufw" "$1/etc/default" /etc/
# Reproduce the package's post-install steps.
cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /usr/share/ufw/*.init /etc/ufw/

cat >/run/bus.conf <<END
<busconfig>
  <type>system</type>
  <listen>unix:path=/run/dbus/system_bus_socket</listen>
  <auth>EXTERNAL</auth>
  <policy context="default">
    <allow send_destination="*" eavesdrop="true"/>
    <allow eavesdrop="true"/>
    <allow own="*"/>
  </policy>
</busconfig>
END
dbus-daemon --config-file=/run/bus.conf --nofork --nopidfile --nosyslog >/dev/null 2>&1 &
