import { expect } from "chai";
import * as fc from "fast-check";
import { RecordDecoder } from "../../inventory/adapters/mesos/recordio.ts";
import { NetError } from "../../lib/error.ts";
import { encodeRecord } from "../fake-mesos/record.ts";

const LIMIT = 300;

/** Splits bytes at the given offsets. */
function pieces(bytes: Uint8Array, cuts: readonly number[]): Uint8Array[] {
  const borders = [0, ...cuts.map((cut) => cut % (bytes.length + 1)).sort((a, b) => a - b), bytes.length];
  return borders.slice(1).map((end, index) => bytes.subarray(borders[index], end));
}

const records = fc.array(fc.uint8Array({ maxLength: LIMIT }), { maxLength: 20 });
const cuts = fc.array(fc.nat(), { maxLength: 30 });

/** Decodes records until the input ends or an error occurs. */
function read(decoder: RecordDecoder, input: readonly Uint8Array[]): { records: Uint8Array[]; error: unknown } {
  const records: Uint8Array[] = [];
  try {
    for (const piece of input) for (const record of decoder.push(piece)) records.push(Uint8Array.from(record));
    return { records, error: undefined };
  } catch (error) {
    return { records, error };
  }
}

describe("RecordIO fuzzing", () => {
  it("round-trips records regardless of chunking", async () => {
    await fc.assert(
      fc.property(records, cuts, (contents, offsets) => {
        const bytes = Buffer.concat(contents.map(encodeRecord));
        const decoder = new RecordDecoder(LIMIT);
        const { records, error } = read(decoder, pieces(bytes, offsets));
        expect(error).to.equal(undefined);
        expect(records.map((record) => record.toHex())).to.deep.equal(contents.map((content) => content.toHex()));
        expect(decoder.atBoundary).to.equal(true);
      }),
      { numRuns: 2_000 },
    );
  });

  it("throws only NetError, and fails identically regardless of chunking", async () => {
    const garbage = fc.oneof(fc.uint8Array({ maxLength: 200 }), fc.stringMatching(/^[0-9\n ax-]{0,60}$/).map(toBytes));
    await fc.assert(
      fc.property(records, garbage, cuts, (contents, tail, offsets) => {
        const bytes = Buffer.concat([...contents.map(encodeRecord), tail]);
        const whole = read(new RecordDecoder(LIMIT), [bytes]);
        const cut = read(new RecordDecoder(LIMIT), pieces(bytes, offsets));
        if (whole.error !== undefined) expect(whole.error).to.be.instanceOf(NetError);
        expect(String(cut.error)).to.equal(String(whole.error));
        expect(cut.records.map((record) => record.toHex())).to.deep.equal(
          whole.records.map((record) => record.toHex()),
        );
        expect(whole.records.every((record) => record.length <= LIMIT)).to.equal(true);
      }),
      { numRuns: 5_000 },
    );
  });
});

function toBytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
