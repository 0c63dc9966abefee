import { expect } from "chai";
import * as packet from "dns-packet";
import * as fc from "fast-check";
import { writeQuestion } from "../../../../dns/forward/question.ts";
import { validateResponse } from "../../../../dns/forward/validate.ts";
import { a, answerTo, soa } from "../../../support/dns/upstream.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const random = seededRandom(SEED);

const QUESTION = { name: "www.example.org", type: 1, dnssecOk: false, checkingDisabled: false };
const sent = writeQuestion(QUESTION, { edns: true, mixedCase: true }, random);
const verdict = (bytes: Uint8Array, overUdp = true) => validateResponse(bytes, sent, overUdp).verdict;
const good = answerTo(sent.message, { answers: [a("www.example.org", "192.0.2.7")] });

describe("a message from an upstream", () => {
  it("is accepted if its ID and question match", () => {
    const judged = validateResponse(good, sent, true);
    if (judged.verdict !== "answer") throw new Error(judged.verdict);
    expect(judged.answer).to.deep.include({ rcode: 0, answers: 1, authority: 0, additional: 0, lifetime: 300 });
  });

  it("is ignored if its ID or question is different or missing", () => {
    expect(verdict(answerTo(sent.message, { id: (sent.id + 1) & 0xffff }))).to.equal("unrelated");
    expect(verdict(answerTo(sent.message, { question: "www.example.com" }))).to.equal("unrelated");
    expect(verdict(sent.message)).to.equal("unrelated");
    expect(verdict(new Uint8Array(11))).to.equal("unrelated");
  });

  it("requires a TCP retry if it is truncated or its letter case differs", () => {
    expect(verdict(answerTo(sent.message, { flags: packet.TRUNCATED_RESPONSE }))).to.equal("truncated");
    const lower = Uint8Array.from(good);
    const at = 12 + 1;
    lower[at] = (lower[at] ?? 0) ^ 0x20;
    expect(verdict(lower)).to.equal("case");
    expect(verdict(lower, false)).to.equal("answer");
  });

  it("may omit the question if it rejects the query", () => {
    const no = Uint8Array.of(sent.id >> 8, sent.id & 0xff, 0x80, 0x81, 0, 0, 0, 0, 0, 0, 0, 0);
    expect(verdict(no)).to.equal("answer");
    const yes = Uint8Array.from(no);
    yes[3] = 0x80;
    expect(verdict(yes)).to.equal("unrelated");
  });

  it("is rejected if its records are malformed", () => {
    expect(verdict(good.subarray(0, good.length - 1))).to.equal("garbage");
    expect(verdict(Uint8Array.from([...good, 0]))).to.equal("garbage");
    const short = Uint8Array.from(good);
    short[good.length - 5] = 3;
    expect(verdict(short.subarray(0, good.length - 1)), "an address of three bytes").to.equal("garbage");
  });

  it("is rejected if a name points to bytes that are rewritten for clients", () => {
    const pointing = (to: number): Uint8Array => {
      const bytes = Uint8Array.from([...good.subarray(0, 12 + sent.question.length), 0xc0, to, ...good.subarray(-14)]);
      return bytes;
    };
    expect(verdict(pointing(12))).to.equal("answer");
    expect(verdict(pointing(16)), "the next label").to.equal("answer");
    expect(verdict(pointing(4)), "the header").to.equal("garbage");
  });

  it("is cached for its record TTL, or according to the SOA if negative", () => {
    const lifetime = (options: Parameters<typeof answerTo>[1]) => {
      const judged = validateResponse(answerTo(sent.message, options), sent, true);
      return judged.verdict === "answer" ? judged.answer.lifetime : undefined;
    };
    const cname = { type: "CNAME", name: "www.example.org", ttl: 20, data: "x.example.org" } as const;
    expect(lifetime({ answers: [a("a.b", "192.0.2.1", 60), a("a.b", "192.0.2.2", 30)] })).to.equal(30);
    expect(lifetime({ answers: [a("a.b", "192.0.2.1", 900_000)] })).to.equal(86_400);
    expect(lifetime({ answers: [a("a.b", "192.0.2.1", 2 ** 31)] })).to.equal(0);
    expect(lifetime({ rcode: "NXDOMAIN", authorities: [soa("example.org", 600, 60)] })).to.equal(60);
    expect(lifetime({ authorities: [soa("example.org", 30, 60)] })).to.equal(30);
    expect(lifetime({ authorities: [soa("example.org", 86_400, 86_400)] })).to.equal(3600);
    expect(lifetime({ answers: [cname], authorities: [soa("example.org", 600, 60)] })).to.equal(20);
    expect(lifetime({ authorities: [soa("example.org", 2 ** 31, 60)] })).to.equal(0);
    expect(lifetime({ authorities: [soa("example.org", 60, 2 ** 31)] })).to.equal(0);
    expect(lifetime({ rcode: "NXDOMAIN" })).to.equal(0);
    expect(lifetime({ rcode: "SERVFAIL", answers: [a("a.b", "192.0.2.1")] })).to.equal(0);
  });

  it("never makes validation throw, however it is corrupted", async () => {
    const changes = fc.array(fc.tuple(fc.nat(good.length - 1), fc.nat(255)), { maxLength: 5 });
    const property = fc.property(changes, fc.nat(good.length), (changed, length) => {
      const bytes = Uint8Array.from(good);
      for (const [at, value] of changed) bytes[at] = value;
      expect(["answer", "truncated", "case", "unrelated", "garbage"]).to.include(verdict(bytes.subarray(0, length)));
    });
    await fc.assert(property, { numRuns: 2000 });
  });
});

describe("an upstream query", () => {
  it("randomizes only the letter case of the name", () => {
    const seen = new Set<string>();
    for (let index = 0; index < 50; index++) {
      const message = packet.decode(
        Buffer.from(writeQuestion(QUESTION, { edns: true, mixedCase: true }, random).message),
      );
      const name = message.questions?.[0]?.name ?? "";
      expect(name.toLowerCase()).to.equal(QUESTION.name);
      seen.add(name);
    }
    expect(seen.size).to.be.greaterThan(40);
  });

  it("passes on the client's capabilities if the upstream supports them", () => {
    const of = (dnssecOk: boolean, checkingDisabled: boolean, edns: boolean) =>
      packet.decode(
        Buffer.from(
          writeQuestion({ ...QUESTION, dnssecOk, checkingDisabled }, { edns, mixedCase: true }, random).message,
        ),
      );
    expect(of(true, true, true)).to.deep.include({ flag_cd: true, flag_rd: true });
    expect(of(true, true, true).additionals?.[0]).to.deep.include({ type: "OPT", flag_do: true, udpPayloadSize: 1232 });
    expect(of(false, false, false)).to.deep.include({ flag_cd: false, additionals: [] });
  });
});
