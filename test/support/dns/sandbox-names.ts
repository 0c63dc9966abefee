import { Confinement } from "../../../dns/confinement.ts";
import { RecordWaits } from "../../../dns/record-waits.ts";
import { respond } from "../../../dns/respond.ts";
import type { NameSources } from "../../../dns/sandbox/answer.ts";
import { type NamedContainer, ShortNames } from "../../../dns/short-names.ts";
import type { Zones } from "../../../dns/zones.ts";
import { systemClock } from "../../../lib/clock.ts";
import { decoded, localZones } from "./messages.ts";

export const CLUSTER_NAME = "shop.marathon.l4lb.thisdcos.directory";

/** Returns a container on one network. */
export function containerFact(owner: string, name: string, overlay: string, ...addresses: string[]): NamedContainer {
  const body = { id: addresses[0] ?? name, name, networks: [{ overlay, network: overlay, addresses, aliases: [] }] };
  return { owner, body };
}

/** Returns zones in which `CLUSTER_NAME` is 11.0.0.1. */
export function clusterZones(): Zones {
  const zones = localZones();
  zones.put("test", [{ name: CLUSTER_NAME, ttl: 5, data: { type: "A", address: "11.0.0.1" } }]);
  return zones;
}

/** Returns the names of node `n1`: the containers on closed networks, and {@link clusterZones}. */
export function nameSources(facts: readonly NamedContainer[]): NameSources & { readonly shortNames: ShortNames } {
  const zones = clusterZones();
  const shortNames = new ShortNames(
    { self: "n1", isClosed: () => true },
    facts.map((fact) => [fact.body.id, fact]),
  );
  return {
    shortNames,
    waits: new RecordWaits({
      shortNames,
      settings: () => undefined,
      hasRecord: () => false,
      isLive: () => true,
      clock: systemClock,
    }),
    cluster: {
      confinement: new Confinement(),
      serves: (name) => zones.zoneOf(name) !== undefined,
      answer(message, transport) {
        const outcome = respond(message, transport, { zones, aliases: [], recursion: true });
        return outcome.outcome === "reply" ? outcome.message : undefined;
      },
    },
    isUpstream: () => false,
    isLoading: () => false,
  };
}

/** Formats a response as its code and record data, such as `NOERROR 9.0.1.2`. */
export function summarize(reply: Uint8Array | undefined): string {
  if (reply === undefined) return "dropped";
  const { rcode, answers = [] } = decoded(reply);
  return [rcode, ...answers.map((answer) => ("data" in answer ? answer.data : ""))].join(" ");
}
