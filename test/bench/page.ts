import { join } from "node:path";
import type { Page } from "playwright-core";
import { RUNTIME_SETTINGS } from "../../bin/runtime-settings.ts";
import { browserPath, openBrowser } from "../support/web/browser.ts";
import { linesOf } from "./lines.ts";
import { type Benchmark, type Measurement, type Sample, summarize } from "./measurement.ts";
import type { Reply } from "./page-host.ts";

const SIZE = { nodes: 1000, tasks: 10_000, vips: 1000 };
/** Total observation time, and the warm-up before the baseline heap size is taken. */
const WATCHED_MS = 30_000;
const SETTLED_MS = 10_000;
const VIEWS = ["now", "nodes", "tasks", "vips"];

/** A browser script that records the time to first content and the longest main-thread task. */
const OBSERVE = `
  window.seen = { first: undefined, longest: 0 };
  new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) window.seen.longest = Math.max(window.seen.longest, duration);
  }).observe({ type: "longtask", buffered: true });
  new MutationObserver(() => {
    if (window.seen.first === undefined && document.querySelector("main h1")) window.seen.first = performance.now();
  }).observe(document, { childList: true, subtree: true });
`;

interface Seen {
  readonly first: number;
  readonly longest: number;
}

interface Run extends Seen {
  /** Memory growth of the browser page and the agent during the observation. */
  readonly pageMegabytes: number;
  readonly agentMegabytes: number;
}

/** Measures the web UI in a browser with 10,000 tasks. */
export const PAGE: Benchmark = {
  name: "page",
  runs: 3,
  whyNot: () => (browserPath() === undefined ? "chromium is not on PATH" : undefined),
  run: async (runs) => {
    const all: Run[] = [];
    while (all.length < runs) all.push(await measure());
    const of = (key: keyof Run): Sample => summarize(all.map((run) => run[key]));
    const size = "1,000 nodes, 10,000 tasks";
    return [
      { name: `${size}: time to first content`, dcosNet: of("first"), budget: { max: 1000 } },
      { name: "Longest main-thread task, 100 changes/s", dcosNet: of("longest"), budget: { max: 100 } },
      { name: "Browser heap growth in 20 s", unit: "MB", dcosNet: of("pageMegabytes"), budget: { max: 1 } },
      { name: "Agent RSS growth with the web UI open", unit: "MB", dcosNet: of("agentMegabytes"), budget: { max: 5 } },
    ] satisfies Measurement[];
  },
};

async function measure(): Promise<Run> {
  const command = [process.execPath, join(import.meta.dir, "page-host.ts"), JSON.stringify(SIZE)];
  const host = Bun.spawn(command, { stdio: ["pipe", "pipe", "inherit"], env: { ...RUNTIME_SETTINGS, ...process.env } });
  const replies = linesOf(host.stdout);
  const request = async (): Promise<Reply> => {
    host.stdin.write("\n");
    await host.stdin.flush();
    return JSON.parse((await replies.next()).value ?? "") as Reply;
  };
  const browser = await openBrowser();
  try {
    await request();
    // Let the agent's memory settle first, so that the cost of task updates is not attributed to the web UI.
    await Bun.sleep(WATCHED_MS);
    const before = await request();
    const page = await browser.context.newPage();
    await page.addInitScript(OBSERVE);
    await page.goto(`http://127.0.0.1:${before.port}/ui/#/now`);
    await page.locator("main h1").first().waitFor();
    for (const view of VIEWS) {
      await page.goto(`http://127.0.0.1:${before.port}/ui/#/${view}`);
      await Bun.sleep(SETTLED_MS / VIEWS.length);
    }
    const settled = await heapOf(page);
    await Bun.sleep(WATCHED_MS - SETTLED_MS);
    const seen = (await page.evaluate("window.seen")) as Seen;
    const pageMegabytes = (await heapOf(page)) - settled;
    return { ...seen, pageMegabytes, agentMegabytes: (await request()).megabytes - before.megabytes };
  } finally {
    await browser.close();
    await host.stdin.end();
    await host.exited;
  }
}

/** Returns the page's heap size after garbage collection, in MB. */
async function heapOf(page: Page): Promise<number> {
  const session = await page.context().newCDPSession(page);
  await session.send("HeapProfiler.collectGarbage");
  const { usedSize } = await session.send("Runtime.getHeapUsage");
  await session.detach();
  return usedSize / 1e6;
}
