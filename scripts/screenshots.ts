import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Page } from "playwright-core";
import { startApi } from "../agent/http/server.ts";
import { FEATURES } from "../cli/features.ts";
import { systemClock } from "../lib/clock.ts";
import { ANYONE } from "../test/support/agent/api-state.ts";
import { SILENT_LOG } from "../test/support/cluster/definition.ts";
import { ClusterLab } from "../test/support/lab/cluster.ts";
import { type BrowserOptions, openBrowser } from "../test/support/web/browser.ts";
import { PageCluster } from "../test/support/web/page-cluster.ts";
import { sampleTraffic } from "../test/support/web/sample-traffic.ts";
import { startShop } from "../test/support/web/shop-scene.ts";
import type { WorkloadsView } from "../web/api/shape.ts";

// Takes web UI screenshots of a lab with Docker containers, and of a larger simulated cluster. It needs root.
//
//   bun scripts/screenshots.ts          the manual's images, into docs/images
//   bun scripts/screenshots.ts --all    every view, light and dark, wide and on a phone, into dist/screenshots
//
// The images are for manual review. No test compares them.

const ROOT = join(import.meta.dir, "..");
const WANTS_ALL = process.argv.includes("--all");
const WIDE = { width: 1280, height: 760 };
const PHONE = { width: 390, height: 844 };
const BROKEN = "vips/images.marathon.l4lb.thisdcos.directory%3A8082/tcp";

interface Screenshot {
  readonly file: string;
  readonly view: string;
  readonly colorScheme: "light" | "dark";
  readonly size: typeof WIDE;
}

/** Lists each view in every layout. `views` has the URL fragments by file name. */
function listLayouts(views: Readonly<Record<string, string>>): Screenshot[] {
  return Object.entries(views).flatMap(([name, view]) =>
    (["light", "dark"] as const).flatMap((colorScheme) => [
      { file: `dist/screenshots/${name}-${colorScheme}.png`, view, colorScheme, size: WIDE },
      { file: `dist/screenshots/${name}-${colorScheme}-phone.png`, view, colorScheme, size: PHONE },
    ]),
  );
}

async function capture(
  options: BrowserOptions,
  screenshots: readonly Screenshot[],
  prepare?: (page: Page) => Promise<unknown>,
): Promise<void> {
  const browser = await openBrowser(options);
  try {
    const page = await browser.context.newPage();
    await prepare?.(page);
    let shown: string | undefined;
    for (const { file, view, colorScheme, size } of screenshots) {
      await page.setViewportSize(size);
      await page.emulateMedia({ colorScheme });
      if (view !== shown) {
        await page.goto("about:blank");
        await page.goto(`ui/#/${view}`);
        await page.locator("main h1").first().waitFor();
        await page.getByText("Querying the nodes").first().waitFor({ state: "detached" });
        shown = view;
      }
      await Bun.sleep(150);
      mkdirSync(dirname(join(ROOT, file)), { recursive: true });
      await page.screenshot({ path: join(ROOT, file), fullPage: WANTS_ALL });
      console.log(file);
    }
  } finally {
    await browser.close();
  }
}

async function captureLab(): Promise<void> {
  const lab = new ClusterLab();
  const onHost = (host: number): BrowserOptions => ({
    netns: lab.path(host, "netns"),
    baseURL: "http://127.0.0.1:62080/",
  });
  try {
    await startShop(lab);
    if (!WANTS_ALL) {
      await capture(onHost(3), [{ file: "docs/images/page-now.png", view: "now", colorScheme: "light", size: WIDE }]);
      return;
    }
    const [db] = (await lab.api<WorkloadsView>(3, "/ui/data/tasks?service=db")).rows;
    const lists = [
      "now",
      "services",
      "tasks",
      "l7",
      "certificates",
      "vips",
      "policies",
      "traffic",
      "nodes",
      "networks",
    ];
    // n3 has no load balancer, so its routes and certificates come from the other nodes.
    const views = {
      ...Object.fromEntries(lists.map((name) => [name, name])),
      task: `tasks/${encodeURIComponent(db?.key ?? "")}`,
      route: "l7/shop.example.com",
      "route-invalid": "l7/admin.example.com",
      policy: "policies/shop-db",
      names: "names?name=web.shop.containerip.dcos.thisdcos.directory",
      network: "networks/dcos",
      history: "history",
      search: "search?search=shop",
    };
    await capture(onHost(3), listLayouts(views));
  } finally {
    await lab.close();
  }
}

/** Injects failures and task changes, so that the UI has findings and history to show. */
async function injectEvents(cluster: PageCluster): Promise<void> {
  cluster.lose("a5");
  cluster.change(3, "unhealthy");
  for (let index = 7; index < 60; index += 10) cluster.change(index, "unhealthy");
  // Wait for the unhealthy backends to drain.
  await Bun.sleep(6000);
}

async function captureSimulation(): Promise<void> {
  const cluster = new PageCluster({ nodes: 12, tasks: 60, vips: 10 });
  const options = { extensions: FEATURES, access: ANYONE, address: "127.0.0.1", port: 0, clock: systemClock };
  const api = await startApi({ ...options, state: cluster.state, log: SILENT_LOG });
  const manual: Screenshot[] = [
    { file: "docs/images/page-vip.png", view: BROKEN, colorScheme: "dark", size: WIDE },
    { file: "docs/images/page-traffic.png", view: "traffic", colorScheme: "light", size: { ...WIDE, height: 1000 } },
  ];
  const all = listLayouts({
    "now-failing": "now",
    "services-failing": "services",
    node: "nodes/a5",
    vip: BROKEN,
    "traffic-large": "traffic?minutes=60",
    "l7-empty": "l7",
    "policies-empty": "policies",
  });
  try {
    await injectEvents(cluster);
    // The last hour shows a cluster of 150 services.
    await capture({ baseURL: `http://127.0.0.1:${api.port}/` }, WANTS_ALL ? all : manual, (page) =>
      page.route(/\/v1\/traffic\?/, (route) =>
        route.fulfill({ json: sampleTraffic(route.request().url().includes("minutes=60") ? 10 : 1) }),
      ),
    );
  } finally {
    await api.stop();
    await cluster.stop();
  }
}

await captureLab();
await captureSimulation();
