import type { DnsRecord, RecordData } from "../record.ts";

/** The chunk size, which bounds the stream's memory use. */
const CHUNK_BYTES = 32_768;
/**
 * Maximum size of a serialized record: two 255-byte names at up to five characters per byte (`\\255`), plus the JSON
 * syntax.
 */
const MAX_RECORD = 3200;

/**
 * Streams the A, AAAA and SRV records as a JSON array. Yields to the event loop between chunks so that DNS queries are
 * not delayed.
 */
export function streamRecords(records: Iterator<DnsRecord>): ReadableStream<Uint8Array> {
  // Reuse one buffer. With a million records, garbage would otherwise take up much of the process's memory.
  const writer = new ChunkWriter();
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    await Bun.sleep(0);
    const isEnd = writer.fill(records);
    controller.enqueue(writer.take());
    if (isEnd) controller.close();
  };
  return new ReadableStream({ pull }, { highWaterMark: 0 });
}

/** Serializes records directly into a buffer, without intermediate strings. */
class ChunkWriter {
  readonly #bytes = Buffer.alloc(CHUNK_BYTES);
  #length = 0;
  #isFirst = true;

  /** Writes as many records as fit. Returns true after writing the end of the array. */
  fill(records: Iterator<DnsRecord>): boolean {
    while (this.#length < CHUNK_BYTES - MAX_RECORD) {
      const next = records.next();
      if (next.done === true) {
        this.#write(this.#isFirst ? "[]\n" : "]\n");
        return true;
      }
      this.#writeRecord(next.value);
    }
    return false;
  }

  /** Returns a copy of the buffered bytes and resets the buffer. */
  take(): Uint8Array {
    const chunk = Uint8Array.prototype.slice.call(this.#bytes, 0, this.#length);
    this.#length = 0;
    return chunk;
  }

  #writeRecord({ name, data }: DnsRecord): void {
    const host = recordHost(data);
    if (host === undefined) return;
    this.#write(this.#isFirst ? '[{"name":"' : ',\n{"name":"');
    this.#isFirst = false;
    this.#writeQuoted(name);
    this.#write('","rtype":"');
    this.#write(data.type);
    this.#write('","host":"');
    this.#writeQuoted(host);
    this.#write('"}');
  }

  #writeQuoted(text: string): void {
    this.#write(/^[\x20-\x21\x23-\x5b\x5d-\x7e]*$/.test(text) ? text : JSON.stringify(text).slice(1, -1));
  }

  #write(text: string): void {
    this.#length += this.#bytes.write(text, this.#length);
  }
}

/** Returns the DC/OS `host` field: an address, or an SRV target and port. Other record types are skipped. */
function recordHost(data: RecordData): string | undefined {
  if (data.type === "SRV") return `${data.target}:${data.port}`;
  return "address" in data ? data.address : undefined;
}
