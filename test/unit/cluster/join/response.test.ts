import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Config } from "../../../../agent/config/config.ts";
import { SCHEMA } from "../../../../cli/features.ts";
import type { ClusterDefinition } from "../../../../cluster/definition/definition.ts";
import {
  ENCRYPTION_KEY,
  type EncryptionMode,
  encryptionKind,
} from "../../../../cluster/definition/kinds/encryption.ts";
import { KeyAgreement } from "../../../../cluster/join/agreement.ts";
import type { JoinRequest } from "../../../../cluster/join/protocol.ts";
import { createJoinServer, SHARED_SETTINGS } from "../../../../cluster/join/response.ts";
import { deriveTokenKey } from "../../../../cluster/join/token.ts";
import { JoinTokens } from "../../../../cluster/join/tokens.ts";
import type { KnownMember } from "../../../../cluster/membership/member.ts";
import { PROTOCOL } from "../../../../cluster/membership/protocol.ts";
import { STREAM_NONCE_BYTES, StreamSeal } from "../../../../gossip/stream-seal.ts";
import { listCapabilities } from "../../../../history/previous-release/peers.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { parseDcosNodes } from "../../../support/cluster/dcos-nodes.ts";
import { memoryDefinition } from "../../../support/cluster/definition.ts";
import { localFacts } from "../../../support/l7lb/source.ts";

const SECRET = Buffer.from("0123456789abcdef-cluster");
const DEFAULTS = Object.fromEntries(Object.entries(SCHEMA).map(([key, { fallback }]) => [key, fallback])) as Config;
const CLUSTER = parseDcosNodes('{"nodes":[{"name":"a","address":"10.0.0.1","index":0}]}', "nodes.json");
const MEMBER = { id: "a", address: "10.0.0.1:62501", status: "alive" } as KnownMember;

function expectNoSecret(text: string): void {
  for (const encoding of ["utf8", "base64", "hex"] as const) expect(text).not.to.include(SECRET.toString(encoding));
}

describe("the cluster secret in a join response", () => {
  let directory: string;
  let tokens: JoinTokens;
  let token: string;
  let definition: ClusterDefinition;
  let sent: string[][];
  let gossipSource: string | undefined;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-join-"));
    definition = memoryDefinition("a");
    sent = [];
    gossipSource = undefined;
    tokens = new JoinTokens(linuxFiles, directory, Date.now);
    token = tokens.create(86_400_000, 1, randomBytes).token;
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  /** Returns the decrypted response. The secret must never be logged, or be readable with the token alone. */
  function request(
    fields: Pick<JoinRequest, "trial" | "id" | "features" | "address" | "callback"> & { protocol?: undefined },
    afterHandshake?: () => void,
  ): Record<string, unknown> {
    const logged: string[] = [];
    const log = createJsonLog(
      "test",
      "debug",
      () => new Date(0),
      (line) => void logged.push(line),
    );
    const server = createJoinServer({
      config: { ...DEFAULTS, state_dir: directory },
      currentSecret: () => ({ secret: SECRET.toBase64(), fingerprint: "00000000" }),
      files: linuxFiles,
      log,
      definition,
      member: () => ({
        ...MEMBER,
        view: localFacts("a", log).view,
        members: () => [MEMBER],
        transport: { sendBytes: (to: string, bytes: Uint8Array) => void sent.push([to, bytes.toHex()]) },
      }),
      cluster: () => ({ cluster: CLUSTER }),
      findGossipSource: () => gossipSource,
    });
    const primary = deriveTokenKey(token);
    const client = new StreamSeal("initiator", { primary, others: [] }, randomBytes(STREAM_NONCE_BYTES));
    const agreement = new KeyAgreement();
    let text = "";
    const write = (bytes: Uint8Array): number => {
      text += Buffer.concat(client.receive(bytes)).toString();
      return bytes.length;
    };
    const connection = server.accept("10.0.0.2:50000", { write, end() {} });
    connection.receive(Buffer.concat([primary.fingerprint, client.hello()]));
    afterHandshake?.();
    connection.receive(
      client.seal(
        Buffer.from(
          JSON.stringify({ release: "1", protocol: PROTOCOL, name: "b", key: agreement.publicKey, ...fields }),
        ),
      ),
    );
    connection.closed();
    expectNoSecret(text + logged.join());
    const response = JSON.parse(text);
    return "sealed" in response ? JSON.parse(agreement.open(response.sealed, response.key)) : response;
  }

  it("is omitted from a trial, which does not use up the token", () => {
    const response = request({ trial: true });
    expect(response).to.include({ node: "a", secret: "" });
    expectNoSecret(JSON.stringify(response));
    expect(tokens.list()[0]?.left).to.equal(1);
  });

  it("is sent with only the cluster-wide settings in a real join, which uses up the token", () => {
    const { secret, settings } = request({ trial: false });
    expect(secret).to.equal(SECRET.toBase64());
    expect(settings).to.have.all.keys(...SHARED_SETTINGS);
    expect(tokens.list()[0]?.left).to.equal(0);
  });

  it("is withheld if the token is revoked or used up after the handshake", () => {
    expect(request({ trial: false }, () => tokens.revoke(undefined))).to.have.all.keys("refusal");
    token = tokens.create(86_400_000, 1, randomBytes).token;
    expect(request({ trial: false }, () => request({ trial: false }))).to.have.all.keys("refusal");
  });

  it("comes with the protocol and the encryption mode", () => {
    const encryption = { mode: "required" as EncryptionMode, port: 7 };
    definition.put(encryptionKind, ENCRYPTION_KEY, encryption);
    expect(request({ trial: true })).to.deep.include({ protocol: PROTOCOL, encryption });
  });

  it("is withheld from an outdated host, whose token stays valid for the previous release", () => {
    const { refusal } = request({ trial: false, protocol: undefined, features: ["definition", "encryption", "nat"] });
    expect(refusal).to.include({ remedy: "upgrade through 0.5.0, or stop all agents and upgrade them together" });
    expect(request({ trial: false, protocol: undefined, ...listCapabilities() })).to.include({
      secret: SECRET.toBase64(),
    });
  });

  it("is withheld from a clone with the private address of a running node, but not from that node", () => {
    const fields = { trial: false, id: "a", address: "10.0.0.1" };
    gossipSource = "203.0.113.9";
    expect(JSON.stringify(request(fields)["refusal"])).to.include("one host is a clone of the other");
    gossipSource = "10.0.0.2";
    expect(request(fields)).to.include({ secret: SECRET.toBase64() });
  });

  it("is not needed to test the return path", () => {
    const { nat } = request({ trial: true, address: "192.168.1.2", callback: "0123456789abcdef" });
    expect(nat).to.include({ source: "10.0.0.2", memberAddress: "10.0.0.1", isMemberBehindNat: false });
    expect(sent).to.deep.equal([["192.168.1.2:62501", "444e4a210123456789abcdef"]]);
    expect(tokens.list()[0]?.left).to.equal(1);
  });

  it("is withheld from a host with the ID of a running node", () => {
    expect(request({ trial: false, id: "a" })).to.have.all.keys("refusal");
  });
});
