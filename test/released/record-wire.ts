import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { requestJoin } from "../../cluster/join/client.ts";
import { deriveTokenKey } from "../../cluster/join/token.ts";
import { PROTOCOL } from "../../cluster/membership/protocol.ts";
import { encodePacket, PACKET_VERSION } from "../../gossip/codec.ts";
import { deriveClusterKey } from "../../gossip/key.ts";
import { DatagramSealer, SESSION_BYTES } from "../../gossip/seal.ts";
import { STREAM_NONCE_BYTES, StreamSeal } from "../../gossip/stream-seal.ts";
import { VERSION } from "../../lib/version.ts";
import { MESSAGES, SENDER } from "../golden/gossip-packets.ts";
import { HANG_MS } from "../support/wait.ts";

/** One encrypted packet of each message type, as datagrams and as a stream. Bytes are hexadecimal. */
export interface GossipCapture {
  readonly version: number;
  readonly secret: string;
  readonly identity: string;
  readonly datagrams: readonly string[];
  readonly acceptorNonce: string;
  readonly stream: string;
}

/** Both directions of a join connection, in hexadecimal. */
export interface JoinCapture {
  readonly token: string;
  readonly client: string;
  readonly server: string;
  /** The response as the client decrypted it. Its key is ephemeral, so the capture alone cannot reproduce it. */
  readonly response: object;
}

export function captureGossip(): GossipCapture {
  const [secret, acceptorNonce] = [randomBytes(32), randomBytes(STREAM_NONCE_BYTES)];
  const [version, identity] = [PACKET_VERSION, "recorded"];
  const ring = { primary: deriveClusterKey(secret, identity), others: [] };
  const packets = MESSAGES.map((each) => encodePacket({ sender: SENDER, messages: [each] }));
  const sealer = new DatagramSealer(ring, randomBytes(SESSION_BYTES));
  const stream = new StreamSeal("initiator", ring, randomBytes(STREAM_NONCE_BYTES));
  stream.receive(new StreamSeal("acceptor", ring, acceptorNonce).hello());
  return {
    version,
    secret: secret.toHex(),
    identity,
    datagrams: packets.map((packet) => sealer.seal(packet).toHex()),
    acceptorNonce: acceptorNonce.toHex(),
    stream: Buffer.concat([stream.hello(), ...packets.map((packet) => stream.seal(packet))]).toHex(),
  };
}

/** Performs a join handshake with the agent in network namespace `netns`, through a relay that records it. */
export async function captureJoin(netns: string, token: string): Promise<JoinCapture> {
  const sent = { client: "", server: "" };
  const relay = createServer((socket) => {
    const agent = spawn("nsenter", [`--net=${netns}`, "busybox", "nc", "127.0.0.1", "62501"]);
    socket.on("data", (bytes: Buffer) => {
      sent.client += bytes.toHex();
      agent.stdin.write(bytes);
    });
    agent.stdout.on("data", (bytes: Buffer) => {
      sent.server += bytes.toHex();
      socket.write(bytes);
    });
    socket.on("close", () => agent.kill());
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  try {
    const response = await requestJoin({
      endpoint: `127.0.0.1:${(relay.address() as AddressInfo).port}`,
      key: deriveTokenKey(token),
      request: { release: VERSION, protocol: PROTOCOL, name: "n4", id: "n4-000000000000", trial: false },
      randomBytes,
      limitMs: HANG_MS,
    });
    return { token, ...sent, response };
  } finally {
    relay.close();
  }
}
