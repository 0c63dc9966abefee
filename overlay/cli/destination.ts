import { type ApiOptions, toCliError } from "../../agent/cli/api-option.ts";
import { UsageError } from "../../agent/cli/checked.ts";
import { findReplicas } from "../../agent/cli/workloads.ts";
import type { App } from "../../agent/feature.ts";
import { ambiguousError } from "../../inventory/find.ts";
import { isReachable, prefer } from "../../inventory/reachable.ts";
import { formatInstance } from "../../inventory/workload.ts";
import { type Ip, parseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";

/** A mistyped address must remain a usage error, also without an agent. A short ID can consist of digits only. */
const ADDRESS_LIKE = /^$|^\d*\.[\d./]*$|:/;

/** Returns an address, or the name of a workload. Throws a NetError for a malformed address. */
export function parseAddressOrName(text: string): Ip | string {
  return ADDRESS_LIKE.test(text) ? parseIp(text) : text;
}

/** Returns the first overlay address of the one workload that has this name, and mentions its others in a note. */
export async function findOverlayAddress(app: App, options: ApiOptions, name: string): Promise<Ip> {
  const tried = `explain ${JSON.stringify(name.slice(0, 100))}`;
  const found = await findReplicas(app, options, name).catch((error: unknown) => {
    // A word that is no address has always been a usage error.
    if (!(error instanceof NetError) || error.code !== "not-found") throw error;
    const { remedy } = error;
    throw new UsageError("invalid", {
      tried,
      reason: "not an address or a workload's name",
      ...(remedy && { remedy }),
    });
  });
  const replicas = prefer(found, (each) => isReachable(each) && each.state !== "terminal");
  if (replicas.length > 1) throw toCliError(ambiguousError(name, replicas.map(formatInstance)));
  const addresses = replicas.flatMap((replica) => replica.addresses).filter(({ scope }) => scope === "overlay");
  const [first, ...others] = addresses.map(({ address }) => address);
  if (first === undefined) {
    const remedy = "run `dcos-net trace` with this name";
    throw new NetError("not-found", { tried, reason: "the workload has no address on an overlay", remedy });
  }
  if (others.length > 0) app.out.note(`note: explaining ${first}; the workload also has ${formatList(others)}`);
  return parseIp(first);
}
