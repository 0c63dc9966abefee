import { expect } from "chai";
import { type Api, startApi } from "../../agent/http/server.ts";
import { FEATURES } from "../../cli/features.ts";
import { systemClock } from "../../lib/clock.ts";
import { createJsonLog } from "../../lib/log.ts";
import { ANYONE } from "../support/agent/api-state.ts";
import { restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";
import { browserPath, openBrowser, type TestBrowser } from "../support/web/browser.ts";
import { PageCluster } from "../support/web/page-cluster.ts";

/** A browser script that records each row count, and the number of `Intl` formatters that exist at the first render. */
const OBSERVE = `
  window.seen = { rows: [], formatters: undefined };
  let formatters = 0;
  for (const name of ["DateTimeFormat", "NumberFormat"])
    Intl[name] = new Proxy(Intl[name], { construct: (target, args) => (formatters++, new target(...args)) });
  new MutationObserver(() => {
    if (document.querySelector("main")) seen.formatters ??= formatters;
    const rows = document.querySelectorAll("tbody tr").length;
    if (rows > 0 && rows !== seen.rows.at(-1)) seen.rows.push(rows);
  }).observe(document, { childList: true, subtree: true });
`;

restAtFullLevel();

describe("a long list in the web UI", function () {
  this.timeout(TEST_LIMIT_MS);
  let cluster: PageCluster | undefined;
  let api: Api;
  let browser: TestBrowser;

  before(async function () {
    if (browserPath() === undefined && process.env["CI"] !== "true") skipBecause(this, "chromium is not installed");
    cluster = new PageCluster({ nodes: 10, tasks: 150, vips: 10 });
    const log = createJsonLog(
      "api",
      "error",
      () => new Date(),
      () => {},
    );
    const options = { extensions: FEATURES, access: ANYONE, address: "127.0.0.1", port: 0, clock: systemClock, log };
    api = await startApi({ ...options, state: cluster.state });
    browser = await openBrowser();
  });

  after(async () => {
    await browser?.close();
    await api?.stop();
    await cluster?.stop();
  });

  it("appears in steps, and start-up loads no locale data", async () => {
    const page = await browser.context.newPage();
    await page.addInitScript(OBSERVE);
    await page.goto(`http://127.0.0.1:${api.port}/ui/#/tasks`);
    await page.locator('table[aria-busy="false"]').waitFor();
    expect(await page.evaluate("window.seen")).to.deep.equal({ rows: [20, 40, 60, 80, 100], formatters: 0 });
  });
});
