import { createConnection } from "node:net";
import { type ConnectionOptions, connect } from "node:tls";
import { expect } from "chai";
import * as v from "valibot";
import { createProofs, TLS_MARKER, verifyProofs } from "../../../../cluster/rpc/protocol.ts";
import { defineMethod, MAX_RPC_BYTES } from "../../../../cluster/rpc/rpc.ts";
import { generateIdentityKey } from "../../../../cluster/trust/identity-key.ts";
import { parseEndpoint } from "../../../../gossip/endpoint.ts";
import { deriveClusterKey } from "../../../../gossip/key.ts";
import { RPC_MAGIC } from "../../../../gossip/transport.ts";
import { NetError } from "../../../../lib/error.ts";
import { startRpcNode } from "../../../support/cluster/rpc-node.ts";
import { freePort } from "../../../support/free-port.ts";

type RpcNode = Awaited<ReturnType<typeof startRpcNode>>;
const ECHO = defineMethod({ name: "echo", request: v.string(), response: v.string() });

function failureOf(call: Promise<unknown>): Promise<NetError> {
  return call.then(
    () => expect.fail("the call succeeded"),
    (error: NetError) => error,
  );
}

describe("peer RPC over TLS", () => {
  const nodes: RpcNode[] = [];
  let server: RpcNode;
  let client: RpcNode;
  let served: number;
  const echo = (from: RpcNode, text = "hello") => from.peers.rpc.call("server", ECHO, text);

  async function start(id: string, overrides: { secret?: string; endpoint?: string } = {}): Promise<RpcNode> {
    const node = await startRpcNode({ id, endpoint: `127.0.0.1:${await freePort()}`, random: () => 0.5, ...overrides });
    nodes.push(node);
    if (id !== "server") node.definition.merge(server.definition.records().filter(({ key }) => key === "server"));
    node.peers.rpc.handle(ECHO, (text, caller) => {
      served += 1;
      return `${caller}: ${text}`;
    });
    return node;
  }

  beforeEach(async () => {
    served = 0;
    server = await start("server");
    client = await start("client");
  });
  afterEach(() => {
    for (const { member } of nodes.splice(0)) member.stop(false);
  });

  it("pins a caller that has the secret, and then rejects another key for its ID", async () => {
    expect(await echo(client)).to.equal("client: hello");
    const reinstalled = await start("client");
    expect((await failureOf(echo(reinstalled))).code).to.equal("permission");
    expect(reinstalled.peers.trust.problem()).to.include("dcos-net node trust client ");
    expect(served).to.equal(1);
  });

  it("pins the key of a replaced DC/OS host only if it has the secret and the address in its ID", async () => {
    const [own, other] = ["dcos-127.0.0.1", "dcos-127.0.0.9"];
    for (const id of [own, other]) await echo(await start(id));
    for (const impostor of [await start(other), await start(own, { secret: "the secret of another cluster" })])
      expect((await failureOf(echo(impostor))).code).to.equal("permission");
    const successor = await start(own);
    expect(await echo(successor)).to.equal(`${own}: hello`);
    successor.definition.merge(server.definition.records());
    expect(successor.peers.trust.problem()).to.equal(undefined);
    server.peers.trust.identities.revoke(own);
    expect((await failureOf(echo(successor))).code).to.equal("permission");
    expect(await echo(await start(own))).to.equal(`${own}: hello`);
  });

  it("admits a caller without the secret only if the caller is pinned", async () => {
    const outdated = await start("outdated");
    const { keyring } = server;
    const secret = btoa("the secret of the first rotation");
    await keyring.install({ ...keyring.rotation, generation: 1, id: keyring.fingerprint(secret) }, secret);
    await keyring.activate();
    await keyring.retire();
    expect((await failureOf(echo(outdated))).code).to.equal("permission");
    server.definition.merge(outdated.definition.records());
    expect(await echo(outdated)).to.equal("outdated: hello");
  });

  it("rejects a pinned caller whose secret was replaced manually", async () => {
    const outdated = await start("outdated", { secret: "an earlier secret of this cluster" });
    outdated.peers.trust.identities.replace("server", server.peers.trust.advertisement().identity);
    server.definition.merge(outdated.definition.records().filter(({ key }) => key === "outdated"));
    expect((await failureOf(echo(outdated))).reason).to.match(/^this node has neither/);
    expect(served).to.equal(0);
  });

  it("rejects a removed caller, which then reports its removal", async () => {
    server.peers.trust.identities.revoke("client");
    expect((await failureOf(echo(client))).code).to.equal("permission");
    expect(client.peers.trust.problem()).to.include("was removed");
    expect(served).to.equal(0);
  });

  for (const [id, code] of [
    ["server", "permission"],
    ["successor", "unavailable"],
  ] as const) {
    it(`sends no request if the server's address is taken over by a new key with ID ${id}`, async () => {
      server.member.stop(false);
      expect((await failureOf(echo(client))).code).to.equal("unavailable");
      await start(id, { endpoint: server.member.address });
      expect((await failureOf(echo(client))).code).to.equal(code);
      expect(served).to.equal(0);
    });
  }

  it("carries messages up to the size limit", async () => {
    const text = "x".repeat(MAX_RPC_BYTES - 20);
    expect((await echo(client, text)) === `client: ${text}`).to.equal(true);
    expect((await failureOf(echo(client, text + text))).code).to.equal("invalid");
  });

  it("queues more calls than the server's connection quota allows", async () => {
    await Promise.all(Array.from({ length: 100 }, () => echo(client)));
    expect(served).to.equal(100);
  });

  it("reports handler errors, missing methods, timeouts and shutdown", async () => {
    const error = new NetError("busy", { tried: "echo", reason: "not now", remedy: "wait" });
    const cancel = server.peers.rpc.handle(ECHO, () => Promise.reject(error));
    expect(await failureOf(echo(client))).to.include({ code: "busy", message: error.message });
    cancel();
    expect((await failureOf(echo(client))).code).to.equal("unsupported");
    const { promise, resolve } = Promise.withResolvers<string>();
    server.peers.rpc.handle(ECHO, () => promise);
    const pending = failureOf(echo(client));
    expect((await failureOf(client.peers.rpc.call("server", { ...ECHO, timeoutMs: 50 }, ""))).code).to.equal("timeout");
    await client.peers.stop();
    expect((await pending).reason).to.include("stopping");
    resolve("");
  });

  it("answers only TLS 1.3 clients that have a certificate and name the protocol", async () => {
    async function isAnswered(options: ConnectionOptions): Promise<boolean> {
      const socket = createConnection(parseEndpoint(server.member.address));
      await new Promise((resolve) => socket.write(Buffer.concat([RPC_MAGIC, TLS_MARKER]), resolve));
      const tls = connect({ ...options, socket, rejectUnauthorized: false });
      const hello = '{"node":"other","proofs":[]}';
      tls.write(Buffer.concat([Uint8Array.of(0, 0, 0, hello.length), Buffer.from(hello)]));
      return new Promise<boolean>((resolve) => {
        for (const event of ["data", "error", "close"]) tls.on(event, () => resolve(event === "data"));
      }).finally(() => tls.destroy());
    }
    const { pem } = generateIdentityKey("other");
    const certificate = { key: pem, cert: pem };
    const protocol = { ALPNProtocols: ["dcos-net-rpc/1"] };
    expect(await isAnswered({ ...certificate, ...protocol })).to.equal(true);
    expect(await isAnswered({ ...certificate, ...protocol, maxVersion: "TLSv1.2" })).to.equal(false);
    expect(await isAnswered(certificate)).to.equal(false);
    expect(await isAnswered(protocol)).to.equal(false);
  });
});

// The expected values were computed with Python's hashlib and hmac modules.
describe("admission proofs and passphrases", () => {
  it("match the test vectors, and bind a proof to one side of one connection", () => {
    const key = deriveClusterKey(Buffer.from("scrypt:correct horse battery staple"), "east");
    expect(key.material.toHex()).to.equal("c30f66a7b6af1f47ea5c0d93574ba915bb0544bc584e788608cbc73ffa4fe72d");
    const binding = new Uint8Array(32).fill(1);
    const proofs = createProofs([key], "client", binding);
    expect(proofs).to.deep.equal(["1d9b9fddd95163ee3423e6a7a2fc7871db1471607af7c9510d6f5c9b78a93082"]);
    expect(createProofs([key], "server", binding)).to.deep.equal([
      "8b349605b9b1128f4d8216553417394a331ffcc111d8ae04eb0e0ceeca818f7d",
    ]);
    expect(verifyProofs([key], "client", binding, proofs)).to.deep.equal([key]);
    expect(verifyProofs([key], "server", binding, proofs)).to.deep.equal([]);
    expect(verifyProofs([key], "client", new Uint8Array(32), proofs)).to.deep.equal([]);
  });

  it("do not count the prefix toward the minimum length", () => {
    expect(() => deriveClusterKey(Buffer.from("scrypt:0123456789"), undefined)).to.throw("has 10 bytes");
  });
});
