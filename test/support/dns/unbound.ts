/**
 * Returns the configuration for a single-threaded Unbound on 127.0.0.1 that keeps all files in `directory`. `server`
 * extends the `server` section, and `rest` follows that section.
 */
export function unboundConfiguration(directory: string, port: number, server: string, rest = ""): string {
  return `server:
  interface: 127.0.0.1@${port}
  port: ${port}
  do-daemonize: no
  username: ""
  chroot: ""
  directory: "${directory}"
  pidfile: ""
  use-syslog: no
  num-threads: 1
  module-config: "iterator"
${server}
remote-control:
  control-enable: no
${rest}`;
}
