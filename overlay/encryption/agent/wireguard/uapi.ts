import { connect } from "node:net";
import type {
  Wireguard,
  WireguardChange,
  WireguardEndpoint,
  WireguardPeer,
  WireguardPeerChange,
  WireguardState,
} from "../../../../kernel/links/wireguard.ts";
import { errnoError } from "../../../../kernel/system/errno.ts";
import { formatPrefix, parsePrefix, tryParseIp } from "../../../../lib/address.ts";
import { NetError } from "../../../../lib/error.ts";
import { formatEndpoint } from "../../../../lib/net/endpoint.ts";

/** A thousand peers take about two seconds to add. */
const PEERS_PER_REQUEST = 200;
const REQUEST_TIMEOUT_MS = 15_000;
const MAX_RESPONSE_LENGTH = 64 << 20;

/**
 * Returns the configuration interface of the wireguard-go process that listens on `socketPath`. The protocol is
 * described at https://www.wireguard.com/xplatform/. If the process hangs, requests fail with ETIMEDOUT.
 */
export function openUapi(socketPath: string, timeoutMs = REQUEST_TIMEOUT_MS): Wireguard {
  return {
    implementation: "wireguard-go",
    read: async () => parseState(await request(socketPath, ["get=1"], "read the state of wireguard-go", timeoutMs)),
    async change(change) {
      for (const lines of formatRequests(change)) {
        await request(socketPath, ["set=1", ...lines], "configure wireguard-go", timeoutMs);
      }
    },
  };
}

/** Returns the response without its status line. */
async function request(path: string, lines: readonly string[], tried: string, timeoutMs: number): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const fail = (reason: string, errno?: string) =>
    reject(new NetError("unavailable", { tried, reason, ...(errno !== undefined && { errno }) }));
  const timer = setTimeout(() => fail(`no response within ${timeoutMs / 1000} s`, "ETIMEDOUT"), timeoutMs);
  const socket = connect(path, () => socket.write(`${lines.join("\n")}\n\n`));
  let text = "";
  socket.on("data", (part) => {
    text += part.toString("latin1");
    if (text.length > MAX_RESPONSE_LENGTH) fail("the response is too large");
    else if (text.endsWith("\n\n")) resolve(text);
  });
  socket.on("error", (error) => fail(error.message));
  socket.on("close", () => fail("the process closed the connection"));
  try {
    const response = await promise;
    const status = response.lastIndexOf("errno=");
    const errno = Math.abs(Number(response.slice(status + "errno=".length)));
    if (status < 0 || Number.isNaN(errno)) throw new NetError("unavailable", { tried, reason: "unexpected response" });
    if (errno !== 0) throw errnoError(errno, { tried });
    return response.slice(0, status);
  } finally {
    clearTimeout(timer);
    socket.destroy();
  }
}

function formatRequests({ privateKey, port, peers }: WireguardChange): string[][] {
  const requests = [formatLines({ private_key: privateKey, listen_port: port })];
  for (let start = 0; start < peers.length; start += PEERS_PER_REQUEST) {
    requests.push(peers.slice(start, start + PEERS_PER_REQUEST).flatMap(formatPeer));
  }
  return requests.filter((lines) => lines.length > 0);
}

function formatPeer(peer: WireguardPeerChange): string[] {
  return [
    ...formatLines({
      public_key: peer.publicKey,
      remove: peer.remove || undefined,
      endpoint: peer.endpoint && formatEndpoint(peer.endpoint),
      persistent_keepalive_interval: peer.keepalive,
      replace_allowed_ips: peer.replaceAllowedIps || undefined,
    }),
    ...(peer.allowedIps ?? []).map((prefix) => `allowed_ip=${formatPrefix(prefix)}`),
  ];
}

function formatLines(values: Readonly<Record<string, string | number | true | undefined>>): string[] {
  return Object.entries(values).flatMap(([key, value]) => (value === undefined ? [] : `${key}=${value}`));
}

function parseState(text: string): WireguardState {
  const [device = "", ...peers] = text.split(/^public_key=/m);
  return {
    privateKey: findValue(device, "private_key"),
    port: Number(findValue(device, "listen_port") ?? 0),
    peers: peers.map(parsePeer),
  };
}

function parsePeer(section: string): WireguardPeer {
  const number = (key: string) => Number(findValue(section, key) ?? 0);
  const lastHandshake = number("last_handshake_time_sec") * 1000 + Math.floor(number("last_handshake_time_nsec") / 1e6);
  return {
    publicKey: section.slice(0, section.indexOf("\n")),
    hasPresharedKey: /[^0]/.test(findValue(section, "preshared_key") ?? ""),
    endpoint: parseEndpoint(findValue(section, "endpoint") ?? ""),
    keepalive: number("persistent_keepalive_interval"),
    lastHandshake: lastHandshake || undefined,
    allowedIps: [...section.matchAll(/^allowed_ip=(.+)$/gm)].map(([, prefix = ""]) => parsePrefix(prefix)),
  };
}

function parseEndpoint(text: string): WireguardEndpoint | undefined {
  const [, host = "", port] = /^\[?(.+?)\]?:(\d+)$/.exec(text) ?? [];
  const ip = tryParseIp(host);
  return ip && { ip, port: Number(port) };
}

function findValue(section: string, key: string): string | undefined {
  const start = `\n${section}`.indexOf(`\n${key}=`);
  return start < 0 ? undefined : section.slice(start + key.length + 1, section.indexOf("\n", start));
}
