import { cString } from "../../lib/bytes.ts";
import { NetError } from "../../lib/error.ts";
import { type LibNftables, libNftables, type NftContext } from "../ffi.ts";

/** What `nft list …` says, in the calling thread's namespace: for looking at the rules of others, whatever they are
 *  made of. Our own tables are read by `Nftables`, which costs far less. */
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
    throw new NetError("kernel", { tried: "open nftables", said: "no netlink socket", remedy: "run as root" });
  }

  /** The objects of a listing (libnftables-json(5)): `{ "rule": … }` and so on. Empty when there is nothing of that. */
  json(what: string): readonly unknown[] {
    this.#library.setJsonOutput(this.#context, true);
    const text = this.#list(what);
    if (text === "") return [];
    const { nftables } = JSON.parse(text) as { readonly nftables?: readonly unknown[] };
    return nftables ?? [];
  }

  /** The text, with the handle of each rule at the end of its line. */
  text(what: string): string {
    this.#library.showHandles(this.#context);
    return this.#list(what);
  }

  close(): void {
    this.#library.freeContext(this.#context);
  }

  #list(what: string): string {
    const status = this.#library.run(this.#context, cString(`list ${what}\n`));
    const text = this.#library.output(this.#context);
    // Read, so that the next listing doesn't begin with it.
    this.#library.errors(this.#context);
    return status === 0 ? text : "";
  }
}
