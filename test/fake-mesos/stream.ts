import type { Json } from "./json.ts";
import { encodeRecord } from "./record.ts";

/** A streaming response body that the test writes to. */
export class OpenStream {
  readonly body: ReadableStream<Uint8Array>;
  #controller: ReadableStreamDefaultController<Uint8Array> | undefined;

  /** `onClose` is called when the reader disconnects. */
  constructor(onClose: () => void) {
    this.body = new ReadableStream({
      start: (controller) => {
        this.#controller = controller;
      },
      cancel: () => {
        this.#controller = undefined;
        onClose();
      },
    });
  }

  record(event: Json): void {
    this.bytes(encodeRecord(new TextEncoder().encode(JSON.stringify(event))));
  }

  bytes(bytes: Uint8Array): void {
    this.#controller?.enqueue(bytes);
  }

  end(): void {
    this.#controller?.close();
    this.#controller = undefined;
  }
}
