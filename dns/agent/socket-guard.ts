import { closeSync, readlinkSync } from "node:fs";
import { executable } from "../../agent/host/self.ts";
import { listBoundSockets } from "../../agent/host/socket-table.ts";
import { openHeartbeat } from "../../kernel/heartbeat.ts";
import { tryOr } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";

// If a DNS server dies, the kernel rejects queries, and lookups fail at once. A guard shares the server's UDP sockets,
// so queries go unanswered instead, and resolvers retry until the guard has started a replacement server.

export interface SocketGuard {
  readonly pid: number;
  /** Shows that this process is not hung. Returns false if the guard has run its command or has died. */
  beat(): boolean;
  /** Ends the guard without running its command, or stops the command if it is already running. */
  release(): Promise<void>;
}

export interface SocketGuardOptions {
  readonly files: Files;
  /** The guard keeps this process's UDP sockets on these ports open. */
  readonly ports: readonly number[];
  /** The `dcos-net` command that runs if this process dies. It must call {@link findOwnSockets} and close them. */
  readonly command: readonly string[];
  /** The file that the command reads on its standard input. If the file is missing, the command does not run. */
  readonly input: string;
  readonly env: Record<string, string | undefined>;
  /** If set, the command also runs if `beat` is not called for this long. */
  readonly hangSeconds?: number;
}

/** The guard reads heartbeats until this process dies or the read times out. A shell needs far less memory than Bun. */
const SCRIPT = 'while read -r _; do :; done; input=$1; shift; [ ! -f "$input" ] || exec "$0" "$@" <"$input"';

export function startSocketGuard(options: SocketGuardOptions): SocketGuard {
  const { files, ports, command, input, env, hangSeconds = 0 } = options;
  const [heartbeat, guard] = openHeartbeat(hangSeconds, (stdin) =>
    Bun.spawn(["/bin/sh", "-c", SCRIPT, executable(), input, ...command], {
      cwd: "/",
      env,
      // The command may outlive the terminal or the pipe that this process writes to.
      stdio: [stdin, "ignore", "ignore", ...findOwnSockets(files, ports).descriptors],
      detached: true,
    }),
  );
  return {
    pid: guard.pid,
    beat: heartbeat.beat,
    async release() {
      if (heartbeat.beat()) {
        guard.kill("SIGKILL");
        await guard.exited;
      } else {
        // The command may be serving, and needs time to answer its pending queries.
        guard.kill("SIGTERM");
        guard.unref();
      }
      heartbeat.close();
    },
  };
}

export interface OwnSockets {
  readonly descriptors: readonly number[];
  readonly inodes: readonly string[];
  close(): void;
}

/**
 * Finds this process's UDP sockets on the given ports. A guard's command closes the sockets that it inherited as soon
 * as it listens, because the kernel would keep distributing queries to them.
 */
export function findOwnSockets(files: Files, ports: readonly number[]): OwnSockets {
  const bound = listBoundSockets(files, "udp").filter(({ port, peerPort }) => ports.includes(port) && peerPort === 0);
  const inodeByLink = new Map(bound.map(({ inode }) => [`socket:[${inode}]`, inode]));
  const found = files.list("/proc/self/fd").flatMap((name) => {
    const inode = inodeByLink.get(readDescriptorLink(name));
    return inode === undefined ? [] : [{ descriptor: Number(name), inode }];
  });
  return {
    descriptors: found.map(({ descriptor }) => descriptor),
    inodes: found.map(({ inode }) => inode),
    close() {
      for (const { descriptor } of found.splice(0)) closeSync(descriptor);
    },
  };
}

function readDescriptorLink(name: string): string {
  // The descriptor may have been closed since the directory was listed.
  return tryOr(() => readlinkSync(`/proc/self/fd/${name}`), "");
}
