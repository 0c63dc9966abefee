import type { AppliedOverlay } from "../../../../cluster/networks/applied.ts";
import { parseIp, parsePrefix } from "../../../../lib/address.ts";
import type { Clock } from "../../../../lib/clock.ts";
import type { Datapath, ShortcutEdge, ShortcutTerms, Tuple } from "../../../../overlay/flow-cache/kernel/datapath.ts";
import type { Symbols } from "../../../../overlay/flow-cache/kernel/shortcut/symbols.ts";
import type { Site } from "../../../../overlay/flow-cache/shortcut/survey.ts";

const SYMBOLS = {} as Symbols;
const describeLink = (index: number, master?: number) => ({
  index,
  master,
  name: `link${index}`,
  mac: "02:00:00:00:00:01",
});

export function buildOverlay(...peers: number[]): AppliedOverlay {
  const nodes = [0, ...peers].map((each) => ({
    name: `n${each}`,
    address: parseIp(`10.0.0.${each}`),
    vtep: { mac: `mac${each}` },
  }));
  return { cluster: { nodes }, node: "n0" } as never;
}

/** The host as the shortcut sees it: one network on bridge 11, and the maps. */
export class FakeShortcut {
  isWanted = false;
  failure: string | undefined;
  overlay = buildOverlay(1);
  ports = [12];
  /** The obstacles, by the way in which the agent learns of them. */
  rule: string | undefined;
  unannounced: string | undefined;
  ownNeed: string | undefined;
  generation = 1;
  revision = 1;
  examinations = 0;
  /** The terms at the start of each adoption. */
  readonly adoptions: { readonly routes: boolean; readonly opens: boolean }[] = [];
  adoption: Promise<void> = Promise.resolve();
  readonly udpFlows: Tuple[] = [];
  readonly adoptedUdpFlows: Tuple[] = [];
  readonly links = new Set<number>();
  readonly pendingEdges: ShortcutEdge[] = [];
  readonly countedEdges: ShortcutEdge[] = [];
  terms: ShortcutTerms = { routeMs: 0 };
  #until = 0;

  constructor(private readonly clock: Clock) {}

  /** True if the programs would forward a packet of an open connection. */
  get routes(): boolean {
    return this.clock.monotonic() < this.#until && this.links.size > 0;
  }

  get opens(): boolean {
    return this.routes && this.terms.ruleset === this.generation;
  }

  setRule(rule: string | undefined): void {
    this.rule = rule;
    this.generation++;
  }

  async prepare(): Promise<Symbols> {
    if (this.failure !== undefined) throw new Error(this.failure);
    return SYMBOLS;
  }

  readonly maps: Datapath["shortcut"] = {
    setTerms: (terms) => {
      this.terms = terms;
      this.#until = this.clock.monotonic() + terms.routeMs;
    },
    stop: () => this.maps.setTerms({ routeMs: 0 }),
    setLink: (index) => void this.links.add(index),
    deleteLink: (index) => void this.links.delete(index),
    readUdpFlows: (_ranges, records) => {
      const flows = [...this.udpFlows];
      if (records === "remove") this.udpFlows.length = 0;
      // A server's packet that still takes the shortcut replaces a missing record with a reversed one.
      if (records === "remove" && this.links.size > 0)
        this.udpFlows.push(...flows.map((flow) => ({ ...flow, source: flow.destination, destination: flow.source })));
      return flows;
    },
    takeEdges: () => this.pendingEdges.splice(0),
  };

  readonly options = {
    wantsShortcut: () => this.isWanted,
    readOverlay: () => this.overlay,
    findOwnNeed: () => this.ownNeed,
    adoptUdpFlows: (flows: readonly Tuple[]) => void this.adoptedUdpFlows.push(...flows),
    countEdge: (edge: ShortcutEdge) => void this.countedEdges.push(edge),
    adopt: () => {
      this.adoptions.push({ routes: this.routes, opens: this.terms.ruleset !== undefined });
      return this.adoption;
    },
    surveyor: {
      findSites: (_: AppliedOverlay, tunnel: number) => this.#findSites(tunnel),
      examineRules: (sites: readonly Site[]) => this.#examineRules(sites),
      findUnannouncedObstacle: () => this.unannounced,
      readGeneration: () => this.generation,
      readRevision: () => this.revision,
    },
  };

  *#findSites(tunnel: number): Generator<void, Site[]> {
    yield;
    const links = {
      tunnel: describeLink(tunnel),
      bridges: [describeLink(11)],
      ports: this.ports.map((port) => describeLink(port, 11)),
    };
    return [{ name: "shop", ranges: [parsePrefix("9.0.0.0/23")], obstacle: undefined, ...links } as never];
  }

  *#examineRules(sites: readonly Site[]): Generator<void, Site[]> {
    yield;
    this.examinations++;
    return sites.map((site) => ({ ...site, obstacle: this.rule }));
  }
}
