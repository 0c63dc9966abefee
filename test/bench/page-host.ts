import { startApi } from "../../agent/http/server.ts";
import { FEATURES } from "../../cli/features.ts";
import { systemClock } from "../../lib/clock.ts";
import { createJsonLog } from "../../lib/log.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { ANYONE } from "../support/agent/api-state.ts";
import { PageCluster, type PageClusterSize } from "../support/web/page-cluster.ts";
import { linesOf } from "./lines.ts";

// The host process for page.ts. Serves a large synthetic cluster through the real API and changes 100 tasks per second.

export interface Reply {
  readonly port: number;
  /** This process's RSS after garbage collection. */
  readonly megabytes: number;
}

const GAP_MS = 50;
const CHANGES_PER_GAP = 5;

const size = JSON.parse(process.argv[2] ?? "") as PageClusterSize;
const cluster = new PageCluster(size);
const log = createJsonLog(
  "api",
  "error",
  () => new Date(),
  (line) => void process.stderr.write(line),
);
const { state } = cluster;
const api = await startApi({
  extensions: FEATURES,
  state,
  access: ANYONE,
  address: "127.0.0.1",
  port: 0,
  clock: systemClock,
  log,
});
let changes = 0;
startTimer(systemClock, "changes", GAP_MS, () => {
  for (let index = 0; index < CHANGES_PER_GAP; index++) {
    changes += 1;
    cluster.change((changes * 37) % size.tasks, changes % 3 === 0 ? "unhealthy" : "healthy");
  }
});
for await (const _ of linesOf(Bun.stdin.stream())) {
  Bun.gc(true);
  const reply: Reply = { port: api.port, megabytes: process.memoryUsage.rss() / 1e6 };
  console.log(JSON.stringify(reply));
}
process.exit();
