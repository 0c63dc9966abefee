// A test master that runs for leader in the given engine. It reads new nodes from standard input as `<id> <address>`
// lines and prints everything that it publishes as JSON lines.
import { createInterface } from "node:readline";
import { Campaign } from "../../cluster/allocation/campaign.ts";
import { DCOS_NETWORK, parseOverlayNetwork } from "../../cluster/allocation/network.ts";
import { defaultAllocationRequest, type NodeRequest } from "../../cluster/allocation/types.ts";
import { parseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { openEngineStore } from "../support/cluster/engine-stores.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";

const [url = "", name = "", sessionMs = "2000"] = process.argv.slice(2);
const nodes = new Map<string, NodeRequest>();
const emit = (value: object) => console.log(JSON.stringify(value));
const note = (event: string, fields: object = {}) => emit({ event, ...fields });

const campaign = new Campaign({
  store: openEngineStore(url, name, Number(sessionMs)),
  network: () => parseOverlayNetwork(DCOS_NETWORK),
  live: (id) => nodes.get(id),
  containers: () => 0,
  nodes: () => nodes.values(),
  publish: ({ assignments }) => {
    for (const { node, epoch, vtep } of assignments) emit({ event: "published", node, epoch, mac: vtep?.mac });
  },
  log: { debug: note, info: note, warn: note, error: note },
  clock: systemClock,
  random: seededRandom(SEED),
});

createInterface({ input: process.stdin }).on("line", (line) => {
  const [id = "", address = ""] = line.split(" ");
  const fact = {
    id,
    address: parseIp(address),
    address6: undefined,
    allocationRequest: defaultAllocationRequest("agent"),
  };
  nodes.set(id, fact);
  campaign.observe(fact);
});
