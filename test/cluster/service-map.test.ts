import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { expect } from "chai";
import type { Page } from "playwright-core";
import { formatPairPort } from "../../diagnosis/traffic/format.ts";
import type { PairTraffic, TrafficReport } from "../../diagnosis/traffic/report.ts";
import { OpenApi } from "../support/agent/open-api.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { IS_FULL, restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { HANG_MS, REPLY_SECONDS, TEST_LIMIT_MS } from "../support/wait.ts";
import { browserPath, openBrowser, type TestBrowser } from "../support/web/browser.ts";

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const WEB = "web.lab.l4lb.thisdcos.directory";
/** The kernel samples packets at random. At this size, half of the total is more than seven standard deviations. */
const DOWNLOAD_BYTES = 400_000_000;
const MARKUP = "<img src=x onerror=alert(1)>";

describeLab("the service map", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const browserErrors: string[] = [];
  let browser: TestBrowser;
  let page: Page;
  let db = "";
  let vip = "";

  const run = (node: number, name: string, ...rest: string[]) =>
    lab.labs.ok("lab", "run", "--node", `${node}`, "--name", name, ...rest);
  /** Opens one connection for each request, whatever the result. */
  const request = (client: string, url: string, count: number, seconds = REPLY_SECONDS) => {
    const curl = ["curl", "-4so", "/dev/null", "-m", `${seconds}`, "-H", "Connection: close", `${url}?[1-${count}]`];
    return lab.labs.exec({ name: client }, ...curl);
  };
  /** A lab container does not use the cluster's DNS server. */
  const findVip = (name: string): Promise<string> =>
    eventually(
      HANG_MS,
      async () => /\b11(?:\.\d+){3}/.exec((await lab.tryCommand(1, "dns", "query", name)).stdout)?.[0] ?? "",
      Boolean,
    );
  const read = async (...options: string[]): Promise<TrafficReport> =>
    JSON.parse(await lab.command(1, "traffic", "--json", "--minutes", "60", ...options));
  const formatPair = (pair: PairTraffic): string =>
    `${pair.client.name} ${pair.server.name} ${formatPairPort(pair)} ${pair.vip ?? "-"} ${pair.successes} ${pair.failures}`;
  const waitForPairs = (...wanted: string[]) =>
    eventually(
      HANG_MS,
      async () => (await read()).pairs.map(formatPair),
      (rows) => wanted.every((row) => rows.includes(row)),
    );
  const readRows = async (caption: string): Promise<string[][]> => {
    const rows = page.getByRole("table", { name: caption }).locator("tbody tr");
    await rows.first().waitFor();
    return (await rows.allInnerTexts()).map((row) => row.split("\t").map((cell) => cell.trim()));
  };
  const readLegends = async (): Promise<string> => {
    await page.locator(".chart canvas").first().waitFor();
    return (await page.locator(".chart .legend").allInnerTexts()).join(" ").replace(/\s+/g, " ");
  };

  before(async function () {
    if (browserPath() === undefined && process.env["CI"] !== "true") skipBecause(this, "chromium is not installed");
    await lab.up("--nodes", "2", ...(IS_FULL ? ["--l7"] : []));
    const serve = ["--", "dcos-net", "lab", "serve", "--port", "80"];
    await Promise.all([
      run(
        2,
        "web",
        "--vip",
        "web:80",
        "--label",
        "HAPROXY_GROUP=external",
        "--label",
        "HAPROXY_0_VHOST=web.example",
        ...serve,
      ),
      run(1, "db", ...serve),
      run(1, "shop", "--", "sleep", "1h"),
      run(2, "job", "--", "sleep", "1h"),
    ]);
    db = await lab.addressOf("db");
    for (const name of ["web", "db"])
      await lab.inContainer(name, "dcos-net", "lab", "fetch", "--wait", `${REPLY_SECONDS}`, "http://127.0.0.1:80/");
    vip = await findVip(WEB);
    await request("shop", `http://${vip}/`, 20);
    await request("web", `http://${db}:80/bytes/${DOWNLOAD_BYTES}`, 1);
    await request("job", `http://${db}:81/`, 3);
    await lab.labs.ok("lab", "stop", "--name", "job");
    browser = await openBrowser({ netns: lab.path(1, "netns"), baseURL: "http://127.0.0.1:62080/" });
    browser.context.on("console", (message) => {
      if (message.type() === "error" || message.type() === "warning") browserErrors.push(message.text());
    });
    browser.context.on("weberror", (error) => browserErrors.push(error.error().message));
    page = await browser.context.newPage();
  });
  afterEach(() => expect(browserErrors.splice(0)).to.deep.equal([]));
  lab.onClose(() => browser?.close());

  it("counts each connection once and names its ends, also after the client has ended", async () => {
    await waitForPairs(
      "shop.lab web.lab tcp/80 web.lab:80 20 0",
      "web.lab db.lab tcp/80 - 1 0",
      "job.lab db.lab tcp/81 - 0 3",
    );
    // The flow cache can report a connection's bytes one reading after its start.
    const report = await eventually(
      HANG_MS,
      () => read("--service", "db", "--node", "n2"),
      ({ total }) => total.receivedBytes >= DOWNLOAD_BYTES / 2,
    );
    expect(new OpenApi().problemOf("/v1/traffic", 200, report)).to.equal(undefined);
    expect(report.pairs.map(({ client }) => client.name)).to.deep.equal(["job.lab", "web.lab"]);
    expect(report.total.receivedBytes).to.be.closeTo(DOWNLOAD_BYTES, DOWNLOAD_BYTES / 2);
    expect(report.incomplete).to.deep.equal([]);
    expect(report.services).to.deep.include({ name: "web.lab", service: "web", group: "lab" });
    expect(await lab.command(2, "traffic", "--vip", "web.lab")).to.match(
      /^shop\.lab +web\.lab +tcp\/80 +web\.lab:80 +20 +0 /m,
    );
    expect(await lab.command(2, "traffic", "--vip", "wbe.lab")).to.include("no recent traffic matches this name");
    const { status, stderr } = await lab.tryCommand(1, "traffic", "--node", "n9");
    expect([status, stderr.includes("no node has this name or ID")]).to.deep.equal([1, true]);
  });

  it("answers the question: who talks to whom?", async () => {
    await page.goto("ui/");
    await page.getByRole("link", { name: "Traffic", exact: true }).click();
    const map = page.getByRole("figure", { name: "Service map" });
    await map.getByText("100% failed").waitFor();
    await map.getByTitle("db.lab").click();
    await page.getByRole("heading", { name: "Traffic of db.lab" }).waitFor();
    expect((await readRows("Clients and servers")).map((cells) => cells.slice(0, 6))).to.deep.equal([
      ["job.lab", "db.lab", "tcp/81", "–", "0", "3"],
      ["web.lab", "db.lab", "tcp/80", "–", "1", "0"],
    ]);
    expect(await map.locator(".card .name").allInnerTexts()).to.deep.equal(["db", "job.lab", "web"]);
  });

  it("answers the question: how much traffic?", async () => {
    await page.goto(`ui/#/vips/${WEB}%3A80/tcp`);
    await page.getByRole("heading", { name: "Traffic from all nodes" }).waitFor();
    expect(await readLegends())
      .to.include("20 successes")
      .and.include("0 failures");
    await page.getByText("Show the charts as a table").click();
    expect((await readRows("Traffic per minute")).reduce((sum, [, count]) => sum + Number(count), 0)).to.equal(20);
    await page.goto("ui/#/nodes");
    await page.getByRole("link", { name: "n2", exact: true }).first().click();
    await page.getByRole("heading", { name: "Traffic from clients on this node" }).waitFor();
    expect(await readLegends())
      .to.include("3 failures")
      .and.to.match(/ [2-5]\d\d(?:\.\d+)? MB to clients/);
  });

  restAtFullLevel();

  it("is accessible in both themes and fits a phone", async () => {
    await page.goto("ui/#/traffic?minutes=60");
    await page.locator(".card").first().waitFor();
    await page.evaluate(AXE);
    for (const [colorScheme, width] of [
      ["light", 1280],
      ["dark", 390],
    ] as const) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 800 });
      await page.mouse.move(0, 0);
      const fits = () =>
        page.evaluate('document.querySelector(".map-frame").getBoundingClientRect().right <= innerWidth');
      await eventually(HANG_MS, fits, Boolean);
      const run = 'axe.run("main").then(({ violations }) => violations.map(({ id, nodes }) => id + nodes[0].html))';
      expect(await page.evaluate(run), colorScheme).to.deep.equal([]);
      expect(await page.evaluate("document.documentElement.scrollWidth - innerWidth")).to.be.at.most(0);
    }
    await page.setViewportSize({ width: 1280, height: 800 });
  });

  it("counts the requests of the layer 7 load balancer", async () => {
    const curl = ["curl", "-sf", "-o", "/dev/null", "-H", "Host: web.example", "http://127.0.0.1/?[1-7]"];
    await lab.onHost(1, ...curl);
    const { pairs } = await eventually(
      HANG_MS,
      () => read("--protocol", "http"),
      ({ total }) => total.requests >= 7,
    );
    expect(
      pairs.map(({ client, server, requests, errors }) => [client.kind, server.name, requests, errors]),
    ).to.deep.equal([["balancer", "web.lab", 7, 0]]);
  });

  it("shows policy denials on the pair whose attempts failed", async () => {
    writeFileSync(lab.path(1, "closed.yaml"), "name: closed\ntasks: { name: web }\ningress: []\n");
    await lab.command(1, "policy", "apply", "--wait", `${REPLY_SECONDS}`, lab.path(1, "closed.yaml"));
    await request("shop", `http://${vip}/`, 2, 1);
    const isMerged = ({ pairs: [pair, ...rest] }: TrafficReport) =>
      rest.length === 0 && pair?.failures === 2 && pair.denied >= 2;
    await eventually(HANG_MS, () => read("--service", "shop", "--protocol", "tcp"), isMerged);
    await page.goto("ui/#/traffic?service=web.lab&minutes=60");
    await page.locator(".arrow-label", { hasText: /\d+ denied/ }).waitFor();
  });

  it("resolves a host-mode task by its port, and shows its name as text", async () => {
    const task = { name: MARKUP, id: "odd", ports: [{ host: 8099 }] };
    writeFileSync(lab.path(2, "tasks/odd.json"), JSON.stringify({ tasks: [task] }));
    await eventually(
      HANG_MS,
      () => lab.command(1, "task", "ls"),
      (text) => text.includes(MARKUP),
    );
    await request("shop", `http://${(await lab.node(2)).address}:8099/`, 1);
    await page.goto("ui/#/traffic?service=shop.lab&minutes=60");
    await page.locator(".card", { hasText: MARKUP }).click();
    await page.getByRole("heading", { name: `Traffic of ${MARKUP}.file` }).waitFor();
    expect(await page.locator("main img").count()).to.equal(0);
  });

  it("names a node that does not count or respond", async () => {
    const waitForGap = (state: string) =>
      eventually(HANG_MS, read, ({ incomplete: [gap] }) => gap?.name === "n2" && gap.state === state);
    lab.configure(2, { ...lab.config(2), traffic_counters: "off" });
    await lab.restart(2);
    await waitForGap("not-counting");
    await lab.signal(2, "SIGKILL");
    expect((await waitForGap("no-response")).nodes.map(({ name }) => name)).to.deep.equal(["n1"]);
    await page.goto("ui/#/traffic");
    await page.getByText("Incomplete: n2: no response").waitFor();
  });
});
