// The vectors were computed independently, with the Python cryptography package, and match release a5a9f4e.
// Never regenerate them: a mismatch means that this version cannot communicate with released versions.
import { createPrivateKey } from "node:crypto";
import { expect } from "chai";
import { KeyAgreement } from "../../../cluster/join/agreement.ts";
import { JoinServer } from "../../../cluster/join/server.ts";
import { deriveTokenKey } from "../../../cluster/join/token.ts";
import { JoinTokens } from "../../../cluster/join/tokens.ts";
import { openWith } from "../../../gossip/cipher.ts";
import { type ClusterKey, derive, deriveClusterKey } from "../../../gossip/key.ts";
import { memberRecord } from "../../../gossip/member.ts";
import { DatagramOpener, DatagramSealer } from "../../../gossip/seal.ts";
import { decodeSnapshot, encodeSnapshot } from "../../../gossip/snapshot.ts";
import { StreamSeal } from "../../../gossip/stream-seal.ts";
import { RPC_MAGIC } from "../../../gossip/transport.ts";
import { NetError } from "../../../lib/error.ts";
import type { Log } from "../../../lib/log.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";
import vectors from "../../golden/crypto-vectors.json" with { type: "json" };
import { fakeClock } from "../../support/fake-clock.ts";

const hex = (text: string): Buffer => Buffer.from(text, "hex");
const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {} };
const HELLO = Buffer.from("hello");
const RING = { primary: deriveClusterKey(hex(vectors.secret), "test"), others: [] };

function agreementWith(privateKey: string): KeyAgreement {
  const pkcs8Header = "302e020100300506032b656e04220420";
  return new KeyAgreement(createPrivateKey({ key: hex(pkcs8Header + privateKey), format: "der", type: "pkcs8" }));
}

// RFC 7748 section 6.1.
const ALICE = agreementWith("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a");
const BOB = agreementWith("5dab087e624a8a4b79e17f8b83800ee66f3bb1292618b6fd1c2f8b27ff88e0eb");

/** Delivers a request vector and decrypts both layers of the response, which varies with the server's ephemeral key. */
function exchange(server: Pick<JoinServer, "accept">, primary: ClusterKey, request: string): string {
  const client = new StreamSeal("initiator", { primary, others: [] }, hex(vectors.nonces.initiator));
  const frames: Uint8Array[] = [];
  const write = (bytes: Uint8Array): number => {
    frames.push(...client.receive(bytes));
    return bytes.length;
  };
  expect(RPC_MAGIC.toHex()).to.equal(request.slice(0, 6));
  server.accept("10.0.0.2:50000", { write, end() {} }).receive(hex(request).subarray(RPC_MAGIC.length));
  expect(frames).to.have.lengthOf(1);
  const response = JSON.parse(Buffer.concat(frames).toString());
  expect(response).to.have.all.keys("key", "sealed");
  return ALICE.open(response.sealed, response.key);
}

describe("X25519 key agreement", () => {
  it("uses the public keys and shared secret from RFC 7748 section 6.1", () => {
    expect([ALICE, BOB].map(({ publicKey }) => Buffer.from(publicKey, "base64url").toHex())).to.deep.equal([
      "8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a",
      "de9edb7d7b7dc1b4d35b61c2ece435373f8343c85b78674dadfc7e146f882b4f",
    ]);
    const shared = hex("4a5d9d5ba4ce2de1728e3bf480350f25e07e21c947d19e3376f09b3c1e161742");
    const key = derive(shared, Buffer.from(`${BOB.publicKey} ${ALICE.publicKey}`), `join answer of ${BOB.publicKey}`);
    const sealed = Uint8Array.fromBase64(BOB.seal("hello", ALICE.publicKey));
    expect(openWith(key, 0, new Uint8Array(0), sealed)).to.deep.equal(HELLO);
  });

  it("generates a new key pair for each connection", () => {
    expect(new KeyAgreement().publicKey).not.to.equal(new KeyAgreement().publicKey);
  });

  it("rejects malformed and low-order public keys", () => {
    for (const key of ["", "09", "00".repeat(32), "01".padEnd(64, "0")]) {
      expect(() => ALICE.seal("hello", hex(key).toString("base64url")), key).to.throw(NetError);
    }
  });
});

describe("known-answer vectors", () => {
  it("match the cluster and token keys", () => {
    const encode = ({ material, fingerprint }: ClusterKey): string => material.toHex() + fingerprint.toHex();
    expect({
      withIdentity: encode(RING.primary),
      withoutIdentity: encode(deriveClusterKey(hex(vectors.secret), undefined)),
      token: encode(deriveTokenKey(vectors.token)),
    }).to.deep.equal(vectors.keys);
  });

  it("match datagrams, whose counter continues after a key reload", () => {
    const sealer = new DatagramSealer(RING, hex(vectors.session));
    for (const datagram of vectors.datagrams) {
      expect(sealer.seal(HELLO).toHex()).to.equal(datagram);
      sealer.use(RING);
    }
    const opener = new DatagramOpener(RING);
    for (const datagram of [...vectors.datagrams, vectors.datagramWith48BitCounter]) {
      expect(opener.open(hex(datagram))).to.deep.equal({ kind: "content", content: HELLO });
    }
  });

  for (const [role, peer] of [
    ["initiator", "acceptor"],
    ["acceptor", "initiator"],
  ] as const) {
    it(`match the ${role} side of a stream`, () => {
      const seal = new StreamSeal(role, RING, hex(vectors.nonces[role]));
      expect(seal.receive(hex(vectors.streams[peer]))).to.deep.equal([HELLO, HELLO]);
      expect(Buffer.concat([seal.hello(), seal.seal(HELLO), seal.seal(HELLO)]).toHex()).to.equal(vectors.streams[role]);
    });
  }

  it("match the inner encryption of join and peer RPC responses", () => {
    const { fromAlice, fromBob } = vectors.agreement;
    expect(ALICE.seal("hello", BOB.publicKey)).to.equal(fromAlice);
    expect(BOB.seal("hello", ALICE.publicKey)).to.equal(fromBob);
    expect(ALICE.open(fromBob, BOB.publicKey)).to.equal("hello");
    expect(BOB.open(fromAlice, ALICE.publicKey)).to.equal("hello");
  });

  it("match a join request", () => {
    const tokens = new JoinTokens(new FakeDisk().files(), "/state", () => 0);
    expect(tokens.create(1000, 1, () => hex(vectors.token.slice(-32))).token).to.equal(vectors.token);
    const response = {
      node: "a",
      release: "1",
      time: 0,
      secret: "c2VjcmV0",
      fingerprint: "00",
      settings: {},
      seeds: [],
      ranges: [],
      nat: { source: "10.0.0.2", memberAddress: "10.0.0.1", isMemberBehindNat: false },
    };
    const server = new JoinServer({
      tokens,
      clock: fakeClock(),
      log: SILENT,
      randomBytes: () => hex(vectors.nonces.acceptor),
      buildResponse(request) {
        expect(request).to.deep.equal({ release: "0.1.0", name: "b", trial: false, key: ALICE.publicKey });
        return response;
      },
    });
    expect(JSON.parse(exchange(server, deriveTokenKey(vectors.token), vectors.joinRequest))).to.deep.equal(response);
  });

  it("match a snapshot and its checksum", () => {
    const state = {
      savedAt: 1000,
      generation: 2,
      members: [memberRecord("a", "10.0.0.1:62501", 3, 4, "alive")],
      logs: [
        { owner: "a", generation: 3, version: 6, entries: [{ key: "k", version: 5, value: new Uint8Array(HELLO) }] },
      ],
    };
    expect(encodeSnapshot(state).toHex()).to.equal(vectors.snapshot);
    expect(decodeSnapshot(hex(vectors.snapshot), "snapshot")).to.deep.equal(state);
  });
});
