import { expect } from "chai";
import type { BrowserContext, Page } from "playwright-core";
import { OpenApi } from "../support/agent/open-api.ts";
import { BROKEN_TASKS, type BrokenTask, TRIAL } from "../support/diagnosis/broken-tasks.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { byLevel, restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { HANG_MS, TEST_LIMIT_MS } from "../support/wait.ts";
import { AdminRouter } from "../support/web/admin-router.ts";
import { AXE, browserPath, openBrowser, type TestBrowser } from "../support/web/browser.ts";

/** The URL fragment of every view. */
const VIEWS = [
  "now",
  "nodes",
  "services",
  "tasks",
  "l7",
  "certificates",
  "policies",
  "networks",
  "networks/dcos",
  "vips/web.lab.l4lb.thisdcos.directory%3A80/tcp",
  "vips",
  "names",
  "history",
  "search?search=web",
];
const OPEN_MS = 1000 * Number(process.env["PAGE_SECONDS"] ?? byLevel(0, 60));
const CLUSTER = "dcos.example.com";
/** Names that could inject markup or break the page. */
const NAMES = [
  "<script>alert(1)</script>",
  `it's "quoted" & <b>`,
  "x".repeat(200),
  "\u05e9\u05dc\u05d5\u05dd\u202eabc",
];

interface AxeResult {
  readonly violations: readonly { readonly id: string; readonly nodes: readonly { readonly html: string }[] }[];
}

describeLab("the web UI in a browser", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  let browser: TestBrowser;
  let context: BrowserContext;
  let page: Page;
  let router: AdminRouter;
  /** Browser errors, including Content Security Policy violations. */
  const browserErrors: string[] = [];

  before(async function () {
    const isThere = browserPath() !== undefined && Bun.which("nginx") !== null;
    if (!isThere && process.env["CI"] !== "true") skipBecause(this, "chromium or nginx is not installed");
    await lab.up("--nodes", "3");
    const config = lab.config(1);
    await lab.signal(1, "SIGTERM");
    lab.configure(1, { ...config, api_names: CLUSTER });
    await lab.start(1);
    await lab.agree([1, 2, 3], 3);
    const serve = ["--", "dcos-net", "lab", "serve", "--port", "80"];
    await lab.labs.ok("lab", "run", "--node", "2", "--name", "web", "--vip", "web:80", ...serve);
    const netns = lab.path(1, "netns");
    router = new AdminRouter(netns);
    const ready = ["curl", "-sf", "--retry", "50", "--retry-connrefused", "--retry-delay", "1"];
    await lab.onHost(1, ...ready, "-H", `Host: ${CLUSTER}`, "http://127.0.0.1/net/v1/version");
    browser = await openBrowser({ netns, host: CLUSTER, baseURL: `http://${CLUSTER}/net/` });
    context = browser.context;
    context.on("console", (message) => {
      if (message.type() === "error" || message.type() === "warning") browserErrors.push(message.text());
    });
    context.on("weberror", (error) => browserErrors.push(error.error().message));
    page = await context.newPage();
  });

  lab.onClose(async () => {
    await browser?.close();
    await router?.close();
  });

  afterEach(() => {
    expect(browserErrors.splice(0)).to.deep.equal([]);
  });

  /** Opens a view and waits for it to show data from the agent. */
  async function show(view: string): Promise<void> {
    await page.goto(`ui/#/${view}`);
    await page.locator("footer", { hasText: "live" }).waitFor();
    await page.locator("main > *").first().waitFor();
  }

  const text = (): Promise<string> => page.locator("main").innerText();
  const shows = (wanted: string): Promise<string> => eventually(HANG_MS, text, (now) => now.includes(wanted));

  it("updates as soon as a task starts or stops", async () => {
    await show("tasks");
    await shows("web");
    const run = ["lab", "run", "--node", "3", "--name", "shop", "--", "sleep", "1h"];
    await lab.labs.ok(...run);
    await shows("shop");
    await lab.labs.ok("lab", "stop", "--name", "shop");
    await eventually(HANG_MS, text, (now) => !now.includes("shop"));
  });

  it("traces a label to a backend, and resolves a name with its source fact", async () => {
    await show("vips");
    await page.getByRole("link", { name: "web.lab:80" }).click();
    await shows("Trace from label to backend");
    await show("names?name=web.lab.containerip.dcos.thisdcos.directory");
    expect(await shows("task web of lab")).to.match(/n2/);
  });

  // Unlike the CLI, the web UI always traces one protocol.
  const otherPort: BrokenTask = [
    "another port",
    TRIAL,
    /^label: trial.lab has tcp port 80, but not tcp port 81/,
    "trial.lab:81",
  ];

  restAtFullLevel();

  for (const [fault, message, named, target = "trial.lab"] of [...BROKEN_TASKS, otherPort]) {
    it(`shows the failed hop for ${fault}`, async () => {
      const vip = target.includes("::") ? `[${target}]:80` : target.replace(/^[^:]*$/, "$&:80");
      lab.setTask(1, "trial", message);
      try {
        await show(`vips/${encodeURIComponent(vip)}/tcp`);
        const hop = async () => (await page.locator(".chain .broken > *").allTextContents()).join(": ");
        await eventually(HANG_MS, hop, (shown) => named.test(shown));
      } finally {
        lab.setTask(1, "trial");
      }
    });
  }

  it("can be operated with only a keyboard", async () => {
    await show("now");
    await page.keyboard.press("6");
    await shows("n1");
    await page.keyboard.press("j");
    await page.keyboard.press("e");
    await page.getByRole("complementary", { name: "Details" }).getByText("dcos-net node ls").first().waitFor();
    await page.keyboard.press("Escape");
    await page.keyboard.press("Enter");
    await shows("Tunnel endpoint");
    await page.keyboard.press("/");
    await page.keyboard.type("web");
    await shows("found for web");
    await page.keyboard.press("Escape");
    await page.keyboard.press("?");
    await page.getByRole("complementary", { name: "Keyboard shortcuts" }).waitFor();
  });

  it("is accessible in light and dark mode and at phone width", async () => {
    const violationsOf = async (options: object): Promise<string[]> => {
      const { violations } = (await page.evaluate(`axe.run(${JSON.stringify(options)})`)) as AxeResult;
      return violations.map(({ id, nodes }) => `${id} ${nodes[0]?.html}`);
    };
    await show("now");
    await page.evaluate(AXE);
    for (const view of VIEWS) {
      await show(view);
      await page.emulateMedia({ colorScheme: "light" });
      expect(await violationsOf({ resultTypes: ["violations"] }), view).to.deep.equal([]);
      await page.emulateMedia({ colorScheme: "dark" });
      expect(await violationsOf({ runOnly: ["color-contrast"] }), `${view} in the dark`).to.deep.equal([]);
      // The width of a phone, or of a small window at 200% zoom.
      await page.setViewportSize({ width: 390, height: 800 });
      const overflow = await page.evaluate("document.documentElement.scrollWidth - innerWidth");
      expect(overflow, `${view} is too wide`).to.be.at.most(0);
      await page.setViewportSize({ width: 1280, height: 800 });
    }
  });

  it("renders user input as plain text", async () => {
    const tasks = NAMES.map((name, index) => ({
      name,
      id: `odd.${index}`,
      ports: [{ container: 80, vips: ["/odd:80"] }],
    }));
    await Bun.write(lab.path(2, "tasks/odd.json"), JSON.stringify({ tasks }));
    await show("tasks");
    await shows(NAMES[0] ?? "");
    for (const name of NAMES) {
      await page.getByRole("link", { name, exact: true }).click();
      await shows("Network mode");
      await page.goBack();
    }
    await show(`search?search=${encodeURIComponent(NAMES[0] ?? "")}`);
    await shows("1 found for");
    await Bun.write(lab.path(2, "tasks/odd.json"), '{"tasks": []}');
  });

  it("is read-only behind Admin Router and accepts only the cluster's hostname", async () => {
    const statusOf = (host: string, path: string, ...options: readonly string[]): Promise<string> => {
      const requestCommand = ["curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "-H", `Host: ${host}`, ...options];
      return lab.onHost(1, ...requestCommand, `http://127.0.0.1/net/${path}`);
    };
    const body = ["-H", "Content-Type: application/json", "-d", '{"nodes": ["n9"]}'];
    for (const path of ["ui/", "v1/nodes", "v1/vips", "overlay-master/state"])
      expect(await statusOf(CLUSTER, path), path).to.equal("200");
    expect(await statusOf("evil.example", "v1/vips")).to.equal("421");
    expect(await statusOf(CLUSTER, "v1/nodes/forget", ...body)).to.equal("403");
  });

  it("gets API responses that match docs/reference/openapi.yaml", async () => {
    const api = new OpenApi();
    for (const { path, target } of api.questions()) {
      const requestCommand = ["curl", "-s", "-w", "\\n%{http_code} %{content_type}", `http://127.0.0.1:62080${target}`];
      const [, body = "", status, type] = /^(.*)\n(\d+) (\S+)/s.exec(await lab.onHost(1, ...requestCommand)) ?? [];
      if (type === "application/json;")
        expect(api.problemOf(path, Number(status), JSON.parse(body))).to.equal(undefined);
      else expect([path, status], body).to.deep.equal([path, "200"]);
    }
  });

  it("allows changes only by root and the configured users", async () => {
    const requestCommand = "curl -s -H Content-Type:application/json -d @- http://127.0.0.1:62080/v1/drains";
    const body = '{"target": "task", "id": "nothing", "drain": true}';
    const requestAs = (user: string) => lab.onHost(1, "sh", "-c", `echo '${body}' | ${user} ${requestCommand}`);
    expect(await requestAs("")).to.include("no such task");
    expect(await requestAs("setpriv --reuid=65534 --clear-groups")).to.include("user 65534 has read-only access");
  });

  it("marks a dead node and its containers", async () => {
    await show("nodes");
    await lab.signal(2, "SIGKILL");
    await shows("agent unreachable, host serving");
    await lab.plug(2, false);
    await shows("unreachable");
    await page.getByRole("link", { name: "n2" }).click();
    await shows("node unreachable");
    await show("now");
    await shows("n2");
    await lab.plug(2, true);
    await lab.start(2);
    await lab.agree([1, 2, 3], 3);
    await show("tasks");
    await eventually(HANG_MS, text, (now) => now.includes("web") && !now.includes("node unreachable"));
  });

  it("does not block other clients while many tabs are open", async function () {
    this.timeout(TEST_LIMIT_MS + OPEN_MS);
    // A browser opens at most six connections per origin. Headless tabs are never hidden, so they never release their
    // connections.
    const ways = ["", "http://127.0.0.1:62080/", "http://127.0.0.1/net/"];
    const pages = await Promise.all(Array.from({ length: 10 }, () => context.newPage()));
    await Promise.all(
      pages.map((each, index) => each.goto(`${ways[index % ways.length]}ui/#/${VIEWS[index % VIEWS.length]}`)),
    );
    const end = performance.now() + OPEN_MS;
    for (let round = 0; round < 20 || performance.now() < end; round++)
      expect(await lab.onHost(1, "curl", "-sf", "http://127.0.0.1:62080/metrics")).to.include("dcos_net_build_info");
    for (const each of pages) await each.locator("footer", { hasText: "live" }).waitFor();
    await Promise.all(pages.map((each) => each.close()));
  });
});
