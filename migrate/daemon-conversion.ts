import { dirname } from "node:path";
import { DCOS_UNIT } from "../host/dcos/migration.ts";
import { PUBLISHER_API_PORT } from "../host/dcos/publisher.ts";
import { identifyProcess, isAlive, type ProcessId } from "../host/process.ts";
import type { Files } from "../lib/files.ts";
import type { UndoContext } from "./step.ts";
import { CONVERTED_PID_FILE, findDaemonCommand, ROUTE_WRITER, readDaemonDefinition } from "./unit-files.ts";

// If the DC/OS daemon restarts, unmigrated hosts can drop this host's backends for 30 s. The running daemon is
// therefore converted to a publisher and left running. systemd performs the conversion as the unit's stop command, so
// that the switch completes even if `migrate` is killed. If the conversion fails, the daemon is killed, and the
// publisher's unit starts a new one.

const SCRIPT = "/run/dcos-net-convert.sh";
const DONE_FILE = "/run/dcos-net-convert.done";
const DROP_IN = `/run/systemd/system/${DCOS_UNIT}.d/zzz-dcos-net-convert.conf`;
const CONVERSION_SECONDS = 60;
/** The script's own limit plus a margin, below the 90 s that systemd allows for stopping. */
const WAIT_MS = (CONVERSION_SECONDS + 15) * 1000;
const POLL_INTERVAL_MS = 50;

/** Has the effect of the publisher's flags. It fails if a release arranges its processes differently. */
const EXPRESSION = `
Drop = fun(S, C) -> ok = supervisor:terminate_child(S, C), supervisor:delete_child(S, C) end,
application:set_env(dcos_l4lb, enable_networking, false),
application:set_env(dcos_dns, udp_server_enabled, false),
application:set_env(dcos_dns, tcp_server_enabled, false),
application:set_env(dcos_rest, port, ${PUBLISHER_API_PORT}),
catch Drop(dcos_l4lb_network_sup, dcos_l4lb_mgr), undefined = whereis(dcos_l4lb_mgr),
catch Drop(${ROUTE_WRITER}),
[_ | _] = [Drop(dcos_dns_sup, C) || {{dcos_dns_udp_server, _} = C, _, _, _} <-
supervisor:which_children(dcos_dns_sup)],
[_ | _] = [ok = ranch:stop_listener(R) ||
{{ranch_listener_sup, {dcos_dns_tcp_listener, _} = R}, _, _, _} <- supervisor:which_children(ranch_sup)],
ok = ranch:stop_listener(http), ok = application:stop(dcos_rest), ok = application:start(dcos_rest, permanent),
{dcos_net, converted}.`;

export interface Conversion {
  /** Waits until the daemon has released its ports. Kills it if that takes too long. */
  finished(): Promise<void>;
}

/**
 * Arranges for the next stop of the DC/OS unit to convert the daemon. Takes effect when systemd reloads its units.
 * Returns undefined if the unit is not running the Erlang daemon through DC/OS's own script.
 */
export function prepareConversion({ files, units }: UndoContext["host"]): Conversion | undefined {
  const program = /^(\S+) foreground$/.exec(findDaemonCommand(readDaemonDefinition(units)) ?? "")?.[1];
  const daemon = findErlangProcess(files, units.mainPid(DCOS_UNIT));
  if (program === undefined || daemon === undefined) return undefined;
  files.remove(DONE_FILE);
  files.replace(SCRIPT, renderScript(program, daemon.pid), 0o600);
  files.replace(CONVERTED_PID_FILE, `${daemon.pid}\n`, 0o644);
  files.makeDirectory(dirname(DROP_IN));
  files.replace(DROP_IN, `[Service]\nExecStop=-/bin/sh ${SCRIPT}\nKillMode=none\n`, 0o644);
  return {
    async finished() {
      const deadline = performance.now() + WAIT_MS;
      const isPending = (): boolean => isAlive(daemon) && files.stat(DONE_FILE) === undefined;
      while (isPending() && performance.now() < deadline) await Bun.sleep(POLL_INTERVAL_MS);
      if (isPending()) process.kill(daemon.pid, "SIGKILL");
    },
  };
}

/** Removes the temporary files. Returns true if systemd must reload its units. */
export function removeConversion(files: Files): boolean {
  const hadDropIn = files.remove(DROP_IN);
  if (hadDropIn && files.list(dirname(DROP_IN)).length === 0) files.removeDirectory(dirname(DROP_IN));
  for (const path of [SCRIPT, DONE_FILE]) files.remove(path);
  return hadDropIn;
}

function findErlangProcess(files: Files, pid: number | undefined): ProcessId | undefined {
  if (pid === undefined) return undefined;
  const name = new TextDecoder().decode(files.read(`/proc/${pid}/comm`));
  return name.startsWith("beam") ? identifyProcess(pid) : undefined;
}

/** If `migrate` is killed, the drop-in stays until the next command or reboot, so the script must stop any process. */
function renderScript(program: string, pid: number): string {
  return `[ -n "$MAINPID" ] || exit 0
# The eval command leaves an Erlang port mapper running.
export ERL_EPMD_ADDRESS=127.0.0.1
if [ "$MAINPID" != ${pid} ]; then kill -TERM "$MAINPID"
elif timeout -s KILL ${CONVERSION_SECONDS} ${program} eval '${EXPRESSION.trim().replaceAll("\n", " ")}' |
  grep -x '{dcos_net,converted}'
then : >${DONE_FILE}; exit 0
else kill -KILL "$MAINPID"
fi
while kill -0 "$MAINPID" 2>/dev/null; do sleep 0.1; done
`;
}
