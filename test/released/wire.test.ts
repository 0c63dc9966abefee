import { readFileSync } from "node:fs";
import { expect } from "chai";
import * as v from "valibot";
import { parseJoinEnvelope, parseJoinRequest, parseJoinResponse } from "../../cluster/join/protocol.ts";
import { secretFingerprint } from "../../cluster/join/response.ts";
import { deriveTokenKey } from "../../cluster/join/token.ts";
import {
  clientHelloSchema,
  createProofs,
  replySchema,
  requestSchema,
  serverHelloSchema,
  TLS_MARKER,
} from "../../cluster/rpc/protocol.ts";
import { decodePacket } from "../../gossip/codec.ts";
import { deriveClusterKey, FINGERPRINT_BYTES } from "../../gossip/key.ts";
import { DatagramOpener, MAGIC } from "../../gossip/seal.ts";
import { type Role, STREAM_NONCE_BYTES, StreamSeal } from "../../gossip/stream-seal.ts";
import { RPC_MAGIC } from "../../gossip/transport.ts";
import { MESSAGES, SENDER } from "../golden/gossip-packets.ts";
import { PREVIOUS_RELEASE } from "../support/released.ts";
import type { RpcCapture } from "./record-rpc.ts";
import type { GossipCapture, JoinCapture } from "./record-wire.ts";
import { Recording } from "./recording.ts";

/** Only the previous release can share a cluster with this one. */
const listPrevious = (file: string) => Recording.containing(file).filter(({ release }) => release === PREVIOUS_RELEASE);

for (const recording of listPrevious("gossip.json")) {
  describe(`gossip packets of release ${recording.release}`, () => {
    const { secret, identity, datagrams, acceptorNonce, stream } = recording.json<GossipCapture>("gossip.json");
    const ring = { primary: deriveClusterKey(Uint8Array.fromHex(secret), identity), others: [] };
    const expected = datagrams.map((_, index) => ({ sender: SENDER, messages: [MESSAGES[index]] }));

    it("decrypts and decodes a datagram of each message type", () => {
      const opener = new DatagramOpener(ring);
      const opened = datagrams.map((hex) => opener.open(Uint8Array.fromHex(hex)));
      expect(opened.map((each) => ("content" in each ? decodePacket(each.content) : each))).to.deep.equal(expected);
    });

    it("decrypts and decodes a stream", () => {
      const seal = new StreamSeal("acceptor", ring, Uint8Array.fromHex(acceptorNonce));
      expect(seal.receive(Uint8Array.fromHex(stream)).map(decodePacket)).to.deep.equal(expected);
    });
  });
}

for (const recording of listPrevious("join.json")) {
  describe(`the join handshake of release ${recording.release}`, () => {
    const capture = recording.json<JoinCapture>("join.json");
    const key = deriveTokenKey(capture.token);
    const preamble = RPC_MAGIC.toHex() + key.fingerprint.toHex();
    const client = Uint8Array.fromHex(capture.client.slice(preamble.length));
    const server = Uint8Array.fromHex(capture.server);

    /** Decrypts the message that one side received, using the nonce that this side sent. */
    function decrypt(role: Role, sent: Uint8Array, received: Uint8Array): Buffer {
      const nonce = sent.subarray(MAGIC.length + FINGERPRINT_BYTES).subarray(0, STREAM_NONCE_BYTES);
      return Buffer.concat(new StreamSeal(role, { primary: key, others: [] }, nonce).receive(received));
    }

    it("reads every field of the request", () => {
      expect(capture.client.slice(0, preamble.length)).to.equal(preamble);
      const request = decrypt("acceptor", server, client);
      expect(parseJoinRequest(request)).to.deep.equal(JSON.parse(request.toString()));
    });

    it("reads every field of the response and derives the same cluster key", () => {
      const envelope = decrypt("initiator", client, server);
      expect(parseJoinEnvelope(envelope)).to.deep.equal(JSON.parse(envelope.toString()));
      const response = parseJoinResponse(JSON.stringify(capture.response));
      expect(response).to.deep.equal(capture.response);
      expect(secretFingerprint(Uint8Array.fromBase64(response.secret), "")).to.equal(response.fingerprint);
    });
  });
}

for (const recording of listPrevious("rpc.json")) {
  describe(`peer RPC of release ${recording.release}`, () => {
    it("reads every message and derives the same proofs", () => {
      const key = deriveClusterKey(Buffer.from(readFileSync(recording.path("secret"), "utf8").trimEnd()), undefined);
      for (const { preamble, binding, clientHello, serverHello, request, reply } of recording.json<RpcCapture[]>(
        "rpc.json",
      )) {
        const prove = (side: "client" | "server") => createProofs([key], side, Uint8Array.fromHex(binding));
        expect(RPC_MAGIC.toHex() + TLS_MARKER.toHex()).to.equal(preamble);
        expect(v.parse(clientHelloSchema, clientHello)).to.deep.equal({ ...clientHello, proofs: prove("client") });
        expect(v.parse(serverHelloSchema, serverHello)).to.deep.equal({ ...serverHello, proofs: prove("server") });
        expect([v.parse(requestSchema, request), v.parse(replySchema, reply)]).to.deep.equal([request, reply]);
      }
    });
  });
}
