import * as v from "valibot";
import type { Host } from "../../agent/cleanup/host.ts";
import { type Ip, tryParseIp } from "../../lib/address.ts";
import { StateFile } from "../../lib/state-file.ts";

/** Keeps the addresses of ../named-addresses.ts until the host reboots, which also ends the clients that use them. */
export class NamedAddressesFile {
  readonly #files: Host["files"];
  readonly #file: StateFile<readonly string[]>;
  #saved: readonly string[] = [];

  constructor({ config, files }: Pick<Host, "config" | "files">) {
    this.#files = files;
    this.#file = new StateFile(files, `${config.run_dir}/l4lb-addresses.json`, { schema: v.array(v.string()) });
  }

  read(): Ip[] {
    this.#saved = this.#file.tryRead() ?? [];
    return this.#saved.flatMap((text) => tryParseIp(text) ?? []);
  }

  write(addresses: readonly string[]): void {
    if (!Bun.deepEquals(addresses, this.#saved)) this.#file.write(addresses);
    this.#saved = addresses;
  }

  remove(): void {
    this.#files.remove(this.#file.path);
  }
}
