import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { requestJoin } from "../../../../cluster/join/client.ts";
import { checkUdpConnectivity } from "../../../../cluster/join/echo.ts";
import type { JoinRequest, JoinResponse } from "../../../../cluster/join/protocol.ts";
import { JoinServer } from "../../../../cluster/join/server.ts";
import { deriveTokenKey } from "../../../../cluster/join/token.ts";
import { JoinTokens } from "../../../../cluster/join/tokens.ts";
import { PROTOCOL } from "../../../../cluster/membership/protocol.ts";
import { deriveClusterKey } from "../../../../gossip/key.ts";
import { GossipNode } from "../../../../gossip/node.ts";
import { RPC_MAGIC, startTransport, type Transport } from "../../../../gossip/transport.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { systemClock } from "../../../../lib/clock.ts";
import { NetError } from "../../../../lib/error.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { freePort } from "../../../support/free-port.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";
import { REPLY_MS } from "../../../support/wait.ts";

const random = seededRandom(SEED);

const randomBytes = (count: number): Uint8Array => crypto.getRandomValues(new Uint8Array(count));
const JOIN_RESPONSE: JoinResponse = {
  node: "node-a",
  release: "1",
  protocol: PROTOCOL,
  nat: { source: "10.0.0.2", memberAddress: "10.0.0.1", isMemberBehindNat: false },
  time: 0,
  secret: "c2VjcmV0",
  fingerprint: "00000000",
  settings: { vxlan_port: 64_000 },
  seeds: ["127.0.0.1:1"],
  ranges: [{ what: "overlay dcos", prefix: "9.0.0.0/8" }],
};

describe("the join server", () => {
  let dir: string;
  let tokens: JoinTokens;
  let token: string;
  let endpoint: string;
  let transport: Transport;
  let logged: string[];
  let buildResponse: (request: JoinRequest) => JoinResponse;

  /** Starts a member, optionally without a join server. */
  const start = async (hasJoinServer: boolean): Promise<void> => {
    endpoint = `127.0.0.1:${await freePort()}`;
    const options = {
      name: "a",
      address: endpoint,
      seeds: [],
      clock: systemClock,
      random,
      emit: () => {},
    };
    const log = createJsonLog(
      "test",
      "info",
      () => new Date(0),
      (line) => void logged.push(line),
    );
    const joinServer = new JoinServer({
      tokens,
      clock: systemClock,
      randomBytes,
      log,
      buildResponse: (request) => buildResponse(request),
    });
    const keys = { primary: deriveClusterKey(randomBytes(32), undefined), others: [] };
    transport = await startTransport({
      node: new GossipNode(options),
      listen: endpoint,
      keys,
      clock: systemClock,
      log,
      randomBytes,
      visit: hasJoinServer ? (from, wire) => joinServer.accept(from, wire) : undefined,
    });
  };

  beforeEach(async () => {
    dir = mkdtempSync(join(tmpdir(), "dcos-net-door-"));
    tokens = new JoinTokens(linuxFiles, dir, Date.now);
    ({ token } = tokens.create(3_600_000, undefined, randomBytes));
    logged = [];
    buildResponse = () => JOIN_RESPONSE;
    await start(true);
  });
  afterEach(() => {
    transport.stop(false);
    rmSync(dir, { recursive: true });
  });

  const sendJoin = (given = token, trial = false, attempt?: string) =>
    requestJoin({
      endpoint,
      key: deriveTokenKey(given),
      randomBytes,
      limitMs: REPLY_MS,
      request: { release: "1", name: "node-b", trial, ...(attempt && { attempt }) },
    });
  const refusal = async (response: Promise<unknown>): Promise<string> => {
    try {
      await response;
    } catch (error) {
      if (error instanceof NetError) return error.message;
      throw error;
    }
    throw new Error("it wasn't refused");
  };

  /** Sends bytes and returns everything received until the server closes the connection. */
  const exchange = async (...chunks: readonly Uint8Array[]): Promise<Uint8Array> => {
    const parts: Uint8Array[] = [];
    const { promise, resolve } = Promise.withResolvers<void>();
    const [hostname = "", port] = endpoint.split(":");
    const data = (_socket: unknown, bytes: Uint8Array) => void parts.push(new Uint8Array(bytes));
    const socket = await Bun.connect({ hostname, port: Number(port), socket: { data, close: () => resolve() } });
    for (const chunk of chunks) {
      socket.write(chunk);
      socket.flush();
      await Bun.sleep(1);
    }
    await promise;
    return Buffer.concat(parts);
  };

  it("repeats an interrupted join with a single-use token, unless the secret has changed", async () => {
    const once = tokens.create(3_600_000, 1, randomBytes).token;
    for (const trial of [false, true, false]) expect(await sendJoin(once, trial, "first")).to.deep.equal(JOIN_RESPONSE);
    expect(await refusal(sendJoin(once, true, "second"))).to.contain("no uses left");
    buildResponse = () => ({ ...JOIN_RESPONSE, fingerprint: "11111111" });
    expect(await refusal(sendJoin(once, false, "first"))).to.contain("no uses left");
  });

  it("admits a host with a valid token and records the join", async () => {
    expect(await sendJoin()).to.deep.equal(JOIN_RESPONSE);
    expect(tokens.list()[0]?.joined).to.deep.equal(["node-b"]);
  });

  it("does not count a dry run as a token use", async () => {
    expect(await sendJoin(token, true)).to.deep.equal(JOIN_RESPONSE);
    expect(tokens.list()[0]?.joined).to.deep.equal([]);
  });

  it("returns the rejection reason to the host", async () => {
    buildResponse = () => {
      throw new NetError("conflict", { tried: "let it in", reason: "it is a copy\n", remedy: "clean it" });
    };
    expect(await refusal(sendJoin())).to.equal(`cannot join through ${endpoint}: it is a copy?; clean it`);
    expect(tokens.list()[0]?.joined).to.deep.equal([]);
  });

  it("never logs the token or the secret", async () => {
    await sendJoin();
    expect(logged.join("")).to.contain("node-b").and.not.contain(token.slice(8)).and.not.contain(JOIN_RESPONSE.secret);
  });

  it("accepts a fragmented handshake", async () => {
    const bytes = Buffer.concat([RPC_MAGIC, new Uint8Array(4)]);
    const answer = await exchange(...[...bytes].map((byte) => Uint8Array.of(byte)));
    expect([...answer]).to.deep.equal([...RPC_MAGIC, 1]);
  });

  it("closes the connection if garbage follows a valid token fingerprint", async () => {
    const { fingerprint } = deriveTokenKey(token);
    expect(await exchange(Buffer.concat([RPC_MAGIC, fingerprint, new Uint8Array(100).fill(7)]))).to.have.length(0);
    expect(tokens.list()[0]?.joined).to.deep.equal([]);
  });

  it("blocks an address after too many rejections", async () => {
    const invalid = `dcosnet-${"0".repeat(32)}`;
    for (let tries = 0; tries < 20; tries++) expect(await refusal(sendJoin(invalid))).to.contain("unknown token");
    expect(await refusal(sendJoin())).to.contain("try again in a minute");
    expect(logged.filter((line) => line.includes("host not let in"))).to.have.length(20);
  });

  it("is reported as unavailable if the connection fails", async () => {
    transport.stop(false);
    expect(await refusal(sendJoin())).to.contain("the connection failed (ECONNREFUSED)");
  });

  it("responds to the UDP connectivity test", async () => {
    expect(await checkUdpConnectivity(endpoint, await freePort())).to.equal(true);
  });

  it("is refused by the host if its release is too old, and accepted if it is the previous one", async () => {
    const { protocol: _protocol, nat, ...fields } = JOIN_RESPONSE;
    buildResponse = () => ({ ...fields, release: "0.4.0" }) as JoinResponse;
    expect(await refusal(sendJoin(token, true))).to.contain("older than 0.5.0 on node-a; upgrade through 0.5.0");
    buildResponse = () => ({ ...fields, nat, release: "0.5.0" });
    expect(await sendJoin()).to.include({ secret: JOIN_RESPONSE.secret });
  });

  it("is reported as unsupported if the peer rejects the connection", async () => {
    transport.stop(false);
    await start(false);
    expect(await refusal(sendJoin())).to.contain("not a dcos-net node that accepts join tokens");
    expect(logged.join("")).to.contain("gossip from a stranger was refused").and.contain("unsupported format 74");
    expect(await checkUdpConnectivity(endpoint, await freePort())).to.equal(false);
  });
});
