import { heapStats } from "bun:jsc";
import { decodeFact, encodeFact } from "../../facts/codec.ts";
import { FactView } from "../../facts/view.ts";
import { extractIdentity } from "../../inventory/identity.ts";
import { systemClock } from "../../lib/clock.ts";
import { SubjectIndex } from "../../policy/subject-index.ts";
import { overlaysFact, sampleTask, taskFact } from "../support/cluster/facts.ts";
import { type Benchmark, summarize } from "./measurement.ts";

const TASKS = 20_000;
const NODES = 200;

/** Measures the heap that labels and the workload index take on every node, for tasks that arrive by gossip. */
export const LABELS: Benchmark = {
  name: "labels",
  runs: 3,
  whyNot: () => undefined,
  async run(runs) {
    const repeat = async (measure: () => Promise<number>) => {
      const values: number[] = [];
      for (let run = 0; run < runs; run++) values.push(await measure());
      return summarize(values);
    };
    const measureView = (labelSets: number) => repeat(() => measureHeap(() => buildView(labelSets)));
    const baseline = await measureView(0);
    const compare = async (labelSets: number, title: string) => ({
      name: `Heap for 20,000 tasks with 6 labels, ${title}`,
      unit: "MB",
      reference: "the same tasks without labels",
      dcosNet: await measureView(labelSets),
      baseline,
    });
    const compared = [await compare(1000, "1,000 services"), await compare(TASKS, "no two alike")];
    const view = buildView(1000);
    const index = await repeat(() => measureHeap(() => buildIndex(view)));
    return [...compared, { name: "Heap for the workload index of 20,000 tasks", unit: "MB", dcosNet: index }];
  },
};

function buildView(labelSets: number): FactView {
  const view = new FactView("node-0");
  for (let n = 0; n < TASKS; n++) {
    const service = n % (labelSets || 1000);
    const labels = { app: `service-${service}`, team: `team-${service % 40}`, stage: "production", role: "web" };
    const identity = extractIdentity(
      labelSets === 0 ? [] : Object.entries({ ...labels, version: "1.24.3", DCOS_SPACE: `/shop/service-${service}` }),
    );
    const addresses = [{ address: `9.0.${n % NODES}.${2 + Math.floor(n / NODES)}`, network: "dcos" }];
    const task = sampleTask({ id: `task.${n}`, name: `service-${n % 1000}`, addresses, ...(identity && { identity }) });
    view.stage([{ type: "put", fact: decodeFact(encodeFact(taskFact(`node-${n % NODES}`, task))) }]);
  }
  view.apply([{ type: "put", fact: overlaysFact("node-0") }]);
  return view;
}

async function buildIndex(view: FactView): Promise<SubjectIndex> {
  const index = new SubjectIndex({ view, clock: systemClock });
  await index.loaded;
  index.stop();
  return index;
}

const retained: object[] = [];

/** Returns the megabytes that the result of `build` keeps alive. */
async function measureHeap(build: () => object | Promise<object>): Promise<number> {
  const before = await readSettledHeap();
  retained.push(await build());
  const after = await readSettledHeap();
  retained.length = 0;
  return (after - before) / 1e6;
}

/** Shared label sets are released by finalizers, which run between collections. */
async function readSettledHeap(): Promise<number> {
  for (let round = 0; round < 3; round++) {
    await Bun.sleep(10);
    Bun.gc(true);
  }
  return heapStats().heapSize;
}
