import type { Kernel } from "../../../kernel/kernel.ts";
import { lookUpRoutes } from "../../../kernel/route-lookup.ts";
import { parseIp } from "../../../lib/address.ts";

const MAX_LOOKUPS = 128;
const MAX_REMEMBERED = 2048;

/** Remembers the link through which each outside destination last answered. */
export class EgressLinks {
  readonly #kernel: Kernel;
  /** `candidate` is a different link that only one reading has shown. Links are kept by index. */
  readonly #entries = new Map<string, { readonly link: number; readonly candidate?: number | undefined }>();

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
  }

  /** Returns the link's name, or undefined if the link is unknown or gone. */
  get(destination: string): string | undefined {
    const entry = this.#entries.get(destination);
    return entry && this.#kernel.linkAt(entry.link)?.name;
  }

  /** Records the destinations that answered in one reading of the counters. */
  record(destinations: ReadonlySet<string>): void {
    if (destinations.size === 0) return;
    const packets = [...destinations].slice(0, MAX_LOOKUPS).map((each) => ({ to: parseIp(each) }));
    const routes = this.#kernel.enter(() => lookUpRoutes(packets));
    for (const [index, destination] of [...destinations].entries()) {
      const known = this.#entries.get(destination);
      // An entry that is not refreshed could later blame a route that has been working.
      this.#entries.delete(destination);
      if (index >= MAX_LOOKUPS) continue;
      const link = routes[index]?.link;
      // The answers may be older than the route, so a new link counts only in a second reading.
      if (known !== undefined && (link === undefined || link !== known.candidate))
        this.#entries.set(destination, { link: known.link, candidate: link });
      else if (link !== undefined) this.#entries.set(destination, { link });
      if (this.#entries.size > MAX_REMEMBERED) this.#entries.delete(this.#entries.keys().next().value ?? "");
    }
  }
}
