import { NetError } from "../../lib/error.ts";
import { cString } from "../../lib/formats/bytes.ts";
import { type LibNftables, libNftables, type NftContext } from "../system/ffi.ts";

/**
 * Runs `nft list` commands through libnftables in the current namespace, to inspect arbitrary rules from other
 * programs. For the tables of dcos-net, `Nftables` is much faster.
 */
export class NftListing {
  readonly #library: LibNftables;
  readonly #context: NftContext;

  private constructor(library: LibNftables, context: NftContext) {
    this.#library = library;
    this.#context = context;
  }

  static open(): NftListing {
    const library = libNftables();
    const context = library.newContext();
    if (context !== undefined) return new NftListing(library, context);
    throw new NetError("kernel", {
      tried: "open nftables",
      reason: "libnftables could not open a netlink socket",
      remedy: "run as root",
    });
  }

  /** Returns the listed objects, such as `{ "rule": … }` (libnftables-json(5)), or an empty array if none exist. */
  json(what: string): readonly unknown[] {
    this.#library.setJsonOutput(this.#context, true);
    const text = this.#list(what);
    if (text === "") return [];
    const { nftables } = JSON.parse(text) as { readonly nftables?: readonly unknown[] };
    return nftables ?? [];
  }

  /** Returns a text listing that includes rule handles. */
  text(what: string): string {
    this.#library.showHandles(this.#context);
    return this.#list(what);
  }

  close(): void {
    this.#library.freeContext(this.#context);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #list(what: string): string {
    const status = this.#library.run(this.#context, cString(`list ${what}\n`));
    const text = this.#library.output(this.#context);
    // Clear the error buffer for the next command.
    this.#library.errors(this.#context);
    return status === 0 ? text : "";
  }
}
