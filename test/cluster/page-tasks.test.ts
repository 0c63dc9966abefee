import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { Locator, Page } from "playwright-core";
import { TestAuthority } from "../support/l7lb/certificates.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { HANG_MS, PROBE_SECONDS, TEST_LIMIT_MS } from "../support/wait.ts";
import { AXE, browserPath, openBrowser, type TestBrowser } from "../support/web/browser.ts";

// One test for each task that an operator does in the web UI, against real faults in one shared lab. The browser shows
// n1. Faults that take time to detect are injected at the start, so that their detection times overlap.

const SERVE = ["--", "dcos-net", "lab", "serve", "--port", "80"];
const UPSTREAM = "127.0.0.9";
/** The tab that contains each view. */
const TABS: Readonly<Record<string, string>> = {
  Services: "Workloads",
  Workloads: "Workloads",
  "Layer 7": "Routing",
  Certificates: "Routing",
  "Virtual IPs": "Routing",
  DNS: "Routing",
  Nodes: "Cluster",
  Networks: "Cluster",
  History: "Cluster",
};
/** If set, a directory for screenshots of the faults, for manual review. */
const SCREENSHOTS = process.env["PAGE_SCREENSHOTS"];

restAtFullLevel();

describeLab("operator tasks in the web UI", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const errors: string[] = [];
  let authority: TestAuthority | undefined;
  let upstream: Bun.Subprocess | undefined;
  let browser: TestBrowser;
  let page: Page;

  const certificatePath = (name: string): string => join(lab.labs.root, "lab", "certificates", `${name}.pem`);
  const run = (node: number, name: string, ...options: string[]): Promise<string> =>
    lab.labs.ok("lab", "run", "--node", String(node), "--name", name, ...options);
  const exposed = (name: string): string[] => [
    ...["--vip", `${name}:80`],
    ...["--label", "HAPROXY_GROUP=external", "--label", `HAPROXY_0_VHOST=${name}.test`],
  ];

  before(async function () {
    const isThere = browserPath() !== undefined && ["haproxy", "dnsmasq"].every((name) => Bun.which(name) !== null);
    if (!isThere && process.env["CI"] !== "true") skipBecause(this, "chromium, haproxy or dnsmasq is not installed");
    await lab.up("--nodes", "2", "--l7", "--overlay", "dcos=9.0.0.0/8,fd01:b::/64");
    await run(2, "cart", ...exposed("cart"), "--", "sleep", "1h");
    await run(2, "web", ...exposed("web"), "--publish", "8080:80", ...SERVE);
    authority = new TestAuthority();
    for (const [name, days] of [
      ["late", 80],
      ["soon", 5],
      ["spare", 90],
    ] as const) {
      const { certificate, key } = authority.issue([`${name}.test`], { days });
      writeFileSync(certificatePath(name), certificate + key);
    }
    const netns = lab.path(1, "netns");
    upstream = Bun.spawn([
      ...["nsenter", `--net=${netns}`, "dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file="],
      ...[
        "--no-resolv",
        "--no-hosts",
        "--bind-interfaces",
        `--listen-address=${UPSTREAM}`,
        "--port=5353",
        "--user=root",
      ],
      ...["--local=/#/", "--host-record=real.example,192.0.2.7", "--cname=www.example,real.example"],
    ]);
    await lab.reload(1, { dns_upstreams: `${UPSTREAM}:5353` });
    browser = await openBrowser({ netns, baseURL: "http://127.0.0.1:62080/" });
    browser.context.on("weberror", (error) => errors.push(error.error().message));
    page = await browser.context.newPage();
    await page.goto("ui/");
  });

  lab.onClose(async () => {
    await browser?.close();
    upstream?.kill();
    await upstream?.exited;
    authority?.remove();
  });

  afterEach(() => {
    expect(errors.splice(0)).to.deep.equal([]);
  });

  const main = (): Locator => page.locator("main");
  const row = (name: string): Locator => main().locator("tbody tr", { has: page.locator("th", { hasText: name }) });
  const follow = (name: string | RegExp): Promise<void> => main().getByRole("link", { name }).first().click();

  async function openTab(name: string): Promise<void> {
    await page
      .locator("header nav")
      .getByRole("link", { name: TABS[name] ?? name })
      .click();
    if (name in TABS) await page.locator(".tab-views").getByRole("link", { name }).click();
  }

  /** Waits until the element's text, with white space collapsed, matches. */
  function shows(pattern: RegExp, element = main()): Promise<string> {
    const read = async () => (await element.allInnerTexts()).join(" ").replace(/\s+/g, " ");
    return eventually(HANG_MS, read, (text) => pattern.test(text));
  }

  async function search(text: string, pattern: RegExp): Promise<string> {
    await page.locator("#search").fill(text);
    await main()
      .locator("h1", { hasText: `found for ${text}` })
      .waitFor();
    return shows(pattern);
  }

  async function expectAccessible(): Promise<void> {
    await page.evaluate(AXE);
    const run = "axe.run().then(({ violations }) => violations.map(({ id, nodes }) => id + nodes[0].html))";
    expect(await page.evaluate(run)).to.deep.equal([]);
  }

  async function capture(name: string): Promise<void> {
    if (!SCREENSHOTS) return;
    for (const [colorScheme, width] of [
      ["dark", 1280],
      ["light", 390],
      ["light", 1280],
    ] as const) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 720 });
      await page.screenshot({ path: join(SCREENSHOTS, `${name}-${colorScheme}-${width}.png`), fullPage: true });
    }
  }

  it("shows which certificate expires next", async () => {
    await openTab("Certificates");
    const table = main().getByRole("table", { name: "TLS certificates" });
    await shows(/soon\.test.*late\.test.*spare\.test/, table);
    // A new five-day certificate is not overdue, so the UI warns no more than `status` does.
    expect(await table.locator(".state.ok").count()).to.equal(3);
    expect(await lab.onHost(1, "curl", "-s", "http://127.0.0.1:62080/v1/findings")).not.to.include("soon.pem");
  });

  it("finds the owner of a host port", async () => {
    await search("8080", /Workload web/);
    await search(`${(await lab.node(2)).address}:8080`, /Workload web host port 8080 on n2/);
    await follow("web");
    await shows(/Node n2 .*8080→80\/tcp.*web\.lab\.containerip\.dcos\.thisdcos\.directory.*HAPROXY_0_VHOST=web\.test/);
  });

  it("finds the owner of an IP address", async () => {
    const address = await lab.addressOf("web");
    const prefix = address.replace(/\d+$/, "");
    await search(`${address}:80`, /Workload web \S+ on n2, port 80/);
    expect(await search(`${prefix}1`, /CNI gateway of subnet \S+ on n2/)).not.to.include("Workload");
    await search(`${prefix}129`, /Docker gateway of subnet \S+ on n2/);
    await search(`${prefix}77`, /1 found .* in the CNI half of subnet \S+ on n2/);
    await openTab("Nodes");
    await follow("n2");
    const [, endpoint = ""] = /Tunnel endpoint ([\d.]+)/.exec(await shows(/Tunnel endpoint \d/)) ?? [];
    await search(endpoint, /Node n2 tunnel endpoint/);
    await run(2, "job", "--", "sleep", "1h");
    const former = await lab.addressOf("job");
    await search(former, /Workload job/);
    await lab.labs.ok("lab", "stop", "--name", "job");
    await shows(/Ended workload job had \S+ on n2, until /);
    await capture("search");
    await follow("job");
    await shows(new RegExp(`job.lab ended .* Last addresses ${former}`));
  });

  it("explains why a name does not resolve", async () => {
    await openTab("DNS");
    const name = page.getByLabel("Name", { exact: true });
    await name.fill("wbe.lab.l4lb.thisdcos.directory");
    await shows(/NXDOMAIN.*Did you mean: web\.lab\.l4lb\.thisdcos\.directory/);
    await capture("typo");
    await follow(/^web\./);
    await shows(/NOERROR.* virtual IP web\.lab (?!of)/);
    await name.fill("web");
    await shows(/Did you mean:.* web\.lab\./);
    await name.fill("www.example");
    await shows(/NOERROR.* real\.example\. CNAME .* 192\.0\.2\.7 A /);
    await capture("external");
    await name.fill("missing.example");
    await shows(/127\.0\.0\.9:5353.* NXDOMAIN .*does not exist/);
  });

  it("explains why a virtual IP fails", async () => {
    await openTab("Virtual IPs");
    await shows(/no working backends.* 0 of 1 /, row("cart.lab"));
    await shows(/ ok 1 of 1 /, row("web.lab"));
    await capture("vips");
    await follow(/^no working backends/);
    await shows(/task cart.*not listening/, main().locator(".problems > [aria-current]"));
    await capture("overview");
    await follow("Task cart.lab");
    await main().locator("h1 .state.failing").waitFor();
    await capture("task");
    await follow("cart.lab:80");
    await shows(/task cart.*not listening.*Trace failed at the backend hop/);
    await capture("vip");
  });

  it("explains why a hostname returns 503", async () => {
    const request = ["-s", "-o", "/dev/null", "-w", "%{http_code}", "-H", "Host: cart.test", "http://127.0.0.1/"];
    expect(await lab.onHost(1, "curl", ...request)).to.equal("503");
    await search("http://cart.test/", /Hostname cart\.test/);
    await follow("cart.test");
    await main().locator("h1 .state.failing").waitFor();
    await shows(/task cart.*not listening/, main().locator(".problems"));
    await shows(/The request fails at the task hop.*dcos-net trace l7 cart\.test/);
    expect((await lab.tryCommand(1, "trace", "l7", "cart.test")).stdout).to.include("routes to cart.lab:0");
    await capture("hostname");
    await openTab("Layer 7");
    await shows(/ ok web\.test no certificate 1 of 1 n1 n2 /, row("web"));
    await capture("l7");
    await follow("cart.lab");
    await follow(/ on n2$/);
    await shows(/Backend of .*cart\.test/);
  });

  it("sorts a list by any sortable column", async () => {
    await openTab("Workloads");
    const names = main().locator("tbody th");
    const sort = (): Promise<void> => main().locator("thead").getByRole("link", { name: "Service" }).click();
    await sort();
    await shows(/^cart .*web$/, names);
    await sort();
    await shows(/^web .*cart$/, names);
  });

  it("leads from a group to a policy, its denials and the denied client", async () => {
    await openTab("Policies");
    await shows(/No policies yet.*dcos-net policy apply/);
    const ingress = [{ from: "nodes" }];
    await lab.api(1, "/v1/policies", { apply: [{ name: "front", tasks: { service: "web.lab" }, ingress }] });
    lab.defer(() => lab.api(1, "/v1/policies", { remove: ["front"] }));
    const request = ["curl", "-s", "--max-time", `${PROBE_SECONDS}`, `http://${await lab.addressOf("web")}/`];
    await eventually(
      HANG_MS,
      () => lab.labs.exec({ name: "cart" }, ...request),
      ({ status }) => status === 7,
    );
    await shows(/enforce service: web\.lab 1 1 rule unrestricted 1 path/, row("front"));
    await search("lab", /Group lab 2 services/);
    await main().getByRole("link", { name: "lab", exact: true }).click();
    await shows(/Services of lab.*2 workloads on 1 node/);
    await expectAccessible();
    await row("web").getByRole("link", { name: "front" }).click();
    await shows(/ingress 1 from nodes any.*cart\.lab web\.lab tcp\/80 refused.*Selected workloads.* web lab /);
    await capture("policy");
    await expectAccessible();
    await follow("cart.lab");
    await follow(/^cart$/);
    await shows(/Policies –.*Recent denials.*cart\.lab web\.lab tcp\/80 refused ingress front/);
  });

  // These tests wait for polls, detection deadlines and restarts.

  it("shows what changed at a given time", async () => {
    await openTab("History");
    await shows(/Certificate spare\.pem added/);
    rmSync(certificatePath("spare"));
    await lab.onHost(1, "ip", "link", "delete", "vtep1024");
    await shows(/Certificate spare\.pem removed \(spare\.test\) on n1/);
    const repair = /(\d\d:\d\d):\d\d Overlay repaired after an external change: [^:]*vtep1024/;
    const [, minute = ""] = repair.exec(await shows(repair)) ?? [];
    await lab.onHost(1, "ip", "link", "delete", "spartan");
    await shows(/DNS repaired after an external change/);
    await capture("history");
    const field = page.getByLabel("Show changes until");
    await field.fill(minute);
    await shows(/Until /);
    await shows(repair);
    await follow("Previous minute");
    await shows(/^(?!.*vtep1024).*Until /);
  });

  it("shows that addresses are running out", async () => {
    // Leases that containers did not release fill the CNI half, while the Docker half is empty.
    const [subnet = ""] = await lab.subnetsOf(1);
    const directory = join(lab.config(1)["data_dir"] ?? "", "dcos");
    const leases = Array.from({ length: 125 }, (_, index) => join(directory, subnet.replace(/0\/24$/, `${index + 2}`)));
    mkdirSync(directory, { recursive: true });
    for (const [index, path] of leases.entries()) writeFileSync(path, `leaked-${index}\r\neth0`);
    try {
      const added = await lab.labs.run("lab", "run", "--node", "1", "--name", "extra", "--", "sleep", "1h");
      expect(added.stderr).to.match(/address/);
      await openTab("Networks");
      await shows(/n1: no free CNI addresses CNI 125 of 125 on n1 .* 2 of 4,094/, row("dcos"));
      await capture("networks");
      await follow("dcos");
      await shows(/no free CNI addresses .* CNI 125 of 125 Docker 0 of 125/, row("n1"));
      await shows(/CNI 2 of 125 Docker 0 of 125/, row("n2"));
      await capture("network");
    } finally {
      for (const path of leases) rmSync(path, { force: true });
    }
  });

  it("fails everything behind a dead tunnel, and recovers", async () => {
    const onSwitch = async (command: string): Promise<void> => {
      const netns = join(lab.labs.root, "lab", "underlay");
      expect(await Bun.spawn(["nsenter", `--net=${netns}`, "nft", command]).exited).to.equal(0);
    };
    await onSwitch("table bridge site { chain c { type filter hook forward priority 0; udp dport 64000 drop; }; }");
    try {
      for (const [tab, name] of [
        ["Virtual IPs", "web.lab"],
        ["Layer 7", "web"],
        ["Networks", "dcos"],
        ["Nodes", "n2"],
        ["Workloads", "web"],
      ] as const) {
        await openTab(tab);
        await main().locator("h1", { hasText: tab }).waitFor();
        await row(name).locator("a .state.failing").waitFor();
      }
      await row("web").locator("a .state.failing").click();
      await shows(/n2/, main().locator(".problems > [aria-current]"));
      expect(await main().locator(".problems > [aria-current]").innerText()).not.to.include("cart");
      await capture("tunnel");
    } finally {
      await onSwitch("delete table bridge site");
    }
    await openTab("Virtual IPs");
    await shows(/ ok 1 of 1 /, row("web.lab"));
  });

  it("reports a frozen agent", async () => {
    const footer = page.locator("footer");
    await shows(/^live/, footer);
    await lab.signal(1, "SIGSTOP");
    try {
      await shows(/^the agent is not responding/, footer);
      await shows(/No update from the agent for \d+ s/);
      await capture("frozen");
    } finally {
      await lab.signal(1, "SIGCONT");
    }
    await shows(/^live/, footer);
  });

  it("keeps the history across an agent restart", async () => {
    await lab.restart(1);
    await openTab("History");
    await shows(/Agent started on n1.*Certificate spare\.pem removed.*Agent started on n1/);
  });

  it("shows another node's routes, label errors and certificates, or that the node is missing", async () => {
    await lab.restart(1, { l7: "off" });
    await run(1, "admin", ...exposed("admin"), "--label", "HAPROXY_0_AUTH=hunter2", ...SERVE);
    await openTab("Layer 7");
    await shows(/ ok web\.test no certificate 1 of 1 n2 /, row("web"));
    await shows(/not served: HAPROXY_0_AUTH .* admin\.test/, row("admin"));
    await follow("admin.test");
    expect(await shows(/Reported by n2 .*fails at the label hop on n2/)).not.to.include("hunter2");
    await expectAccessible();
    await openTab("Certificates");
    await shows(/valid .* soon\.pem n2/, row("soon.test"));
    await lab.signal(2, "SIGKILL");
    await shows(/Incomplete: n2: the node is unreachable/);
    await openTab("Layer 7");
    await shows(/Incomplete: n2: the node is unreachable.* web\.lab not served by the load balancers that responded/);
  });
});
