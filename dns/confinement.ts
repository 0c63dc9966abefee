import { contains, isLoopback, type Prefix, parseIp, parsePrefix, tryParseIp } from "../lib/address.ts";
import { findAlias, resolveLocalRecords } from "./answer.ts";
import { EXTENDED_ERROR, RCODE, TYPE } from "./codes.ts";
import { type Name, replaceSuffix } from "./name.ts";
import { emptyReply, type Reply } from "./reply.ts";
import type { Authority } from "./respond.ts";
import { parseReverseName } from "./reverse.ts";
import type { DnsClient } from "./short-names.ts";

/** The internal networks, with the names and local clients that concern them. All lists are text. */
export interface InternalNetworks {
  readonly networks: readonly {
    readonly overlay: string;
    readonly ranges: readonly string[];
    /** The names of the virtual IPs that the network may use, apart from `sharedNames`. */
    readonly vipNames: readonly Name[];
  }[];
  readonly sharedNames: readonly Name[];
  /** The addresses of the containers that also have a network that is not internal. */
  readonly routed: readonly string[];
  /** The addresses of the containers that are known to have no such network. */
  readonly confined: readonly string[];
}

interface Network {
  readonly overlay: string;
  readonly ranges: readonly Prefix[];
  readonly vipNames: ReadonlySet<Name>;
}

/** The networks of a client that has only internal ones. */
export type ConfinedScope = readonly Network[];

/** Unlike REFUSED and SERVFAIL, this code lets every resolver library continue with its search list. */
export const CONFINED_REPLY: Reply = emptyReply(RCODE.NXDOMAIN, {
  code: EXTENDED_ERROR.PROHIBITED,
  text: "an internal network resolves only its own names and shared virtual IPs",
});

/** Limits the clients that have only internal networks to the cluster names that they can connect to. */
export class Confinement {
  /** Returns true if a container's live state shows a way out, which the agent may not have reported yet. */
  hasWayOut: (address: string) => boolean = () => false;
  #networks: readonly Network[] = [];
  #sharedNames: ReadonlySet<Name> = new Set();
  #routed: ReadonlySet<string> = new Set();
  #confined: ReadonlySet<string> = new Set();

  get ranges(): Prefix[] {
    return this.#networks.flatMap(({ ranges }) => ranges);
  }

  set({ networks = [], sharedNames, routed, confined }: Partial<InternalNetworks> = {}): void {
    this.#networks = networks.map(({ overlay, ranges, vipNames }) => ({
      overlay,
      ranges: ranges.map(parsePrefix),
      vipNames: new Set(vipNames),
    }));
    [this.#sharedNames, this.#routed, this.#confined] = [new Set(sharedNames), new Set(routed), new Set(confined)];
  }

  /** Returns undefined unless the client of the node's server is confined. */
  findByAddress(readAddress: () => string): ConfinedScope | undefined {
    if (this.#networks.length === 0) return undefined;
    const address = readAddress();
    const ip = tryParseIp(address);
    const own = ip && this.#networks.find(({ ranges }) => ranges.some((range) => contains(range, ip)));
    return own === undefined || this.#routed.has(address) || this.hasWayOut(address) ? undefined : [own];
  }

  /** Returns true if all of a container's cluster networks are internal. */
  isCandidate({ networks }: DnsClient): boolean {
    return networks.length > 0 && networks.every((name) => this.#networks.some(({ overlay }) => overlay === name));
  }

  /** Returns undefined unless the container is confined. Only the agent knows its other networks. */
  findByClient(client: DnsClient, hasOtherNetwork: () => boolean): ConfinedScope | undefined {
    if (!this.isCandidate(client)) return undefined;
    const isListed = (addresses: ReadonlySet<string>) => client.addresses.some((each) => addresses.has(each));
    if (isListed(this.#routed) || (!isListed(this.#confined) && hasOtherNetwork())) return undefined;
    return this.#networks.filter(({ overlay }) => client.networks.includes(overlay));
  }

  /** Returns true if a name in the zones leads to the client's networks, to itself, or to a permitted virtual IP. */
  concerns(scope: ConfinedScope, name: Name, authority: Pick<Authority, "zones" | "aliases">): boolean {
    const alias = findAlias(name, authority.aliases);
    const plain = alias === undefined ? name : replaceSuffix(name, alias.from, alias.to);
    if (this.#sharedNames.has(plain) || scope.some(({ vipNames }) => vipNames.has(plain))) return true;
    const isNear = (address: string): boolean => {
      const ip = parseIp(address);
      return isLoopback(ip) || scope.some(({ ranges }) => ranges.some((range) => contains(range, ip)));
    };
    const reversed = parseReverseName(name);
    if (reversed !== undefined) return isNear(reversed);
    const resolve = (owner: Name, type: number) => resolveLocalRecords(owner, type, authority).map(({ data }) => data);
    const targets = resolve(name, TYPE.SRV).flatMap((data) => ("target" in data ? data.target : []));
    return [name, ...targets].some((owner) =>
      [TYPE.A, TYPE.AAAA].some((type) =>
        resolve(owner, type).some((data) => "address" in data && isNear(data.address)),
      ),
    );
  }
}
