# Reads one script per line from the second serial port, and replies with one line: "STATUS,STDOUT,STDERR". Scripts and
# their output are Base64-encoded.
exec 3<>/dev/ttyS1
stty raw -echo <&3
echo ready >&3
while read -r script <&3; do
  bash -ec "$(base64 --decode <<<"$script")" </dev/null >/run/stdout 2>/run/stderr 3>&-
  echo "$?,$(base64 -w 0 /run/stdout),$(base64 -w 0 /run/stderr)" >&3
  # Background processes may still write to these files.
  rm /run/stdout /run/stderr
done
