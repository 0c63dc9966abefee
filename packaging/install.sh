#!/bin/sh
# Installs or upgrades dcos-net from the files of a release. Run it with --help for the options.
#
# The braces make the shell read the whole script before it runs any part, so a truncated download does nothing.
{
set -eu

# The published copy of this script has the URL of its own release here.
base_url=''

usage() {
  cat <<END
Usage: install.sh --base-url URL [--haproxy] [--dry-run]

Install or upgrade dcos-net. Downloads the .deb, the .rpm or the archive for
this host, and verifies its checksum before it installs anything. If the kernel
has no WireGuard, also installs wireguard-go for encryption.

Options:
  --base-url URL  location of the release files, including SHA256SUMS${base_url:+
                  (default: $base_url)}
  --haproxy       also install HAProxy, which publishes services over HTTP(S)
  --dry-run       download and verify, but only print the installation commands
  -h, --help      print this help
END
}

warn() { printf 'install.sh: %s\n' "$*" >&2; }
fail() { warn "$@" && exit 1; }
fail_usage() { warn "$*; see --help" && exit 2; }
has() { command -v "$1" >/dev/null 2>&1; }
has_systemd() { [ -d /run/systemd/system ]; }

# Runs a command that changes the host. The command must not read standard input, which may be this script.
change() {
  printf '+ %s\n' "$*"
  "$is_dry_run" || "$@" </dev/null
}

parse_arguments() {
  wants_haproxy=false is_dry_run=false
  while [ $# -gt 0 ]; do
    case $1 in
      --base-url)
        [ $# -gt 1 ] || fail_usage "--base-url needs a value"
        shift
        base_url=$1
        ;;
      --base-url=*) base_url=${1#*=} ;;
      --haproxy) wants_haproxy=true ;;
      --dry-run) is_dry_run=true ;;
      -h | --help) usage && exit ;;
      *) fail_usage "unknown argument: $1" ;;
    esac
    shift
  done
  case $base_url in
    '') fail_usage "--base-url is required" ;;
    https://?* | file:///?*) base_url=${base_url%/} ;;
    http://*) fail_usage "plain HTTP cannot protect the checksums; use https://, or copy the files and use file:///" ;;
    *) fail_usage "--base-url must start with https:// or file:///, but is: $base_url" ;;
  esac
}

# Sets `manager`, which is empty if the host needs the archive, and `pattern`, which matches the name of the file.
detect_host() {
  [ "$(uname -s)" = Linux ] || fail "unsupported system: $(uname -s); dcos-net runs on Linux"
  case $(uname -m) in
    x86_64) deb=amd64 rpm=x86_64 archive=x64 ;;
    aarch64) deb=arm64 rpm=aarch64 archive=arm64 ;;
    *) fail "unsupported architecture: $(uname -m); dcos-net runs on x86_64 and aarch64" ;;
  esac
  for manager in apt-get dnf zypper yum ''; do
    if has "$manager"; then break; fi
  done
  case $manager in
    apt-get) pattern="dcos-net_*_$deb.deb" ;;
    '') pattern="dcos-net-*-linux-$archive.tar.gz" ;;
    *) pattern="dcos-net-*.$rpm.rpm" ;;
  esac
}

check_requirements() {
  "$is_dry_run" || [ "$(id -u)" -eq 0 ] || fail "installation needs root; use \`sudo sh\` instead of \`sh\`"
  has curl || has wget || fail "neither curl nor wget is installed"
  has sha256sum || fail "sha256sum is not installed, so the download cannot be verified"
  if "$wants_haproxy" && [ -z "$manager" ] && ! has haproxy; then
    fail "--haproxy needs apt-get, dnf, zypper or yum; install HAProxy yourself, and run this script again"
  fi
}

download() {
  url=$base_url/$1
  printf 'Downloading %s\n' "$url"
  case $url in
    file://*) cp "${url#file://}" "$work/$1" ;;
    *)
      if has curl; then
        # A redirect must not lead from HTTPS to HTTP.
        curl --fail --silent --show-error --location --proto-redir =https --globoff --retry 2 \
          --connect-timeout 30 --speed-limit 1 --speed-time 60 --output "$work/$1" "$url"
      else
        # Debian's BusyBox crashes on the timeout option, so the default timeout applies.
        wget -q -O "$work/$1" "$url"
      fi
      ;;
  esac || fail "cannot download $url; nothing was installed"
}

# Sets `file` to the verified download. Its name contains the version, so the name comes from the checksum file.
fetch_release() {
  download SHA256SUMS
  file=''
  while read -r checksum name || [ -n "$name" ]; do
    # shellcheck disable=SC2254
    case $name in
      *[!A-Za-z0-9._+-]*) ;;
      $pattern)
        [ -z "$file" ] || fail "SHA256SUMS lists both $file and $name; nothing was installed"
        file=$name expected=$checksum
        ;;
    esac
  done <"$work/SHA256SUMS"
  [ -n "$file" ] || fail "SHA256SUMS lists no $pattern; nothing was installed"
  download "$file"
  actual=$(sha256sum <"$work/$file" | cut -d ' ' -f 1)
  [ "$actual" = "$expected" ] || fail "wrong checksum: $file has $actual instead of $expected; nothing was installed"
  echo "Verified the SHA-256 checksum of $file"
}

install_packages() {
  case $manager in
    apt-get)
      change apt-get install --yes --quiet --no-install-recommends -o DPkg::Lock::Timeout=120 \
        -o Dpkg::Options::=--force-confold "$@"
      ;;
    zypper) change zypper --non-interactive install --allow-unsigned-rpm "$@" ;;
    '') return 1 ;;
    *) change "$manager" install -y "$@" ;;
  esac
}

install_package() {
  if [ "$manager" = apt-get ]; then
    # An unrelated repository can fail the update, so only the installation decides.
    change apt-get update --quiet --quiet || warn "apt-get update failed; continuing with the existing package lists"
  fi
  set -- "$work/$file"
  if "$wants_haproxy" && ! has haproxy; then set -- "$@" haproxy; fi
  install_packages "$@" || fail "$manager could not install $file"
  # The agent runs HAProxy in its own units. The service of an HAProxy that was already installed may be in use.
  if [ $# -gt 1 ] && has_systemd; then
    change systemctl --quiet disable --now haproxy.service || warn "cannot disable the unused haproxy.service"
  fi
}

install_units() {
  for unit in dcos-net-agent.service dcos-net-l7@.service dcos-net-dns-failover.service; do
    target=/etc/systemd/system/$unit
    # The administrator may have edited the file.
    if [ -f "$target" ] && [ "$(cat "$target")" != "$(cat "$work/files/$unit")" ]; then
      change cp -p "$target" "$target.previous"
    fi
    change install -m 644 "$work/files/$unit" "$target"
  done
  change systemctl daemon-reload
  change systemctl --quiet add-wants sysinit.target dcos-net-dns-failover.service
  change systemctl try-restart dcos-net-agent.service
}

install_archive() {
  mkdir "$work/files"
  tar -xzf "$work/$file" -C "$work/files" --strip-components 1 || fail "cannot unpack $file; nothing was installed"
  # The trial runs in /usr/bin, because the temporary directory may forbid execution. The rename is atomic.
  staged=/usr/bin/dcos-net.new
  change install -m 755 "$work/files/dcos-net" "$staged"
  "$is_dry_run" || "$staged" version >/dev/null 2>&1 ||
    fail "the executable does not run on this host, which needs glibc 2.17 or later; nothing was installed"
  change mv -f "$staged" /usr/bin/dcos-net
  change /usr/bin/dcos-net cni install
  change mkdir -p /etc/dcos-net
  if [ -d /etc/logrotate.d ] && [ ! -e /etc/logrotate.d/dcos-net ] && [ ! -e /etc/logrotate.d/dcos-net.logrotate ]; then
    change install -m 644 "$work/files/dcos-net.logrotate" /etc/logrotate.d/dcos-net
  fi
  if has_systemd; then
    install_units
  elif [ -e /run/dcos-net/agent.pid ]; then
    warn "restart the agent to run the new version; container traffic is not interrupted"
  fi
  ldconfig -p 2>/dev/null | grep -q 'libnftables\.so\.1' || warn "install libnftables, which the agent needs"
}

# Not every distribution packages wireguard-go, and dcos-net works without encryption, so a failure is not fatal.
provide_wireguard() {
  if [ -d /sys/module/wireguard ] || modprobe -n -q wireguard 2>/dev/null || has wireguard-go; then return; fi
  echo "The kernel has no WireGuard module, so encryption needs wireguard-go"
  install_packages wireguard-go && { "$is_dry_run" || has wireguard-go; } && return
  warn "encryption is unavailable until you install wireguard-go, or a kernel with WireGuard"
}

print_next_step() {
  echo
  if "$is_dry_run"; then
    echo "This was a dry run; nothing was installed."
    return
  fi
  echo "Installed dcos-net $(/usr/bin/dcos-net version 2>/dev/null)."
  if grep -qs cluster_secret_file /etc/dcos-net/config.json || [ -e /etc/dcos-net/nodes.json ]; then
    echo "Next, check this node: dcos-net status"
  else
    echo "Next, create a cluster: dcos-net init"
    echo "To add this host to a cluster instead, run the \`dcos-net join\` command that \`init\` printed."
  fi
}

clean_up() {
  rm -rf "$work"
  "$is_dry_run" || [ -z "$staged" ] || rm -f "$staged"
}

parse_arguments "$@"
export PATH="$PATH:/usr/sbin:/sbin" DEBIAN_FRONTEND=noninteractive
umask 022
detect_host
check_requirements
work=$(mktemp -d) staged=''
trap clean_up EXIT
trap 'exit 1' HUP INT TERM
# apt reads local packages as an unprivileged user.
chmod 755 "$work"
fetch_release
if [ -n "$manager" ]; then install_package; else install_archive; fi
provide_wireguard
print_next_step
}
