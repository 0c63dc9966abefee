# Sends an HTTP request to each target in a loop, and keeps one download from the first target open. A target is
# HOST:PORT. The script prints one line for each request and for each line of the download.
#
#   traffic.sh TARGET...
set -u

resolve() { getent ahostsv4 "${1%:*}" | { read -r address _ && echo "$address:${1#*:}"; }; }

{
  busybox wget -qO- "http://$(resolve "$1")/cgi-bin/stream" | while read -r _; do echo "ok held"; done
  echo "failed held"
} &
for target; do
  while sleep 1; do
    if ! endpoint=$(resolve "$target"); then
      echo "failed $target: name not found at $(date +%T)"
    elif output=$(timeout 60 busybox wget -qO- "http://$endpoint" 2>&1); then
      echo "ok $target"
    else
      echo "failed $target: $output at $(date +%T)"
    fi
  done &
done
wait
