import { expect } from "chai";
import type { Page } from "playwright-core";
import { type Api, startApi } from "../../agent/http/server.ts";
import { FEATURES } from "../../cli/features.ts";
import { systemClock } from "../../lib/clock.ts";
import { createJsonLog } from "../../lib/log.ts";
import { ANYONE } from "../support/agent/api-state.ts";
import { eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { HANG_MS, TEST_LIMIT_MS } from "../support/wait.ts";
import { AXE, browserPath, openBrowser, type TestBrowser } from "../support/web/browser.ts";
import { PageCluster } from "../support/web/page-cluster.ts";
import { sampleTraffic } from "../support/web/sample-traffic.ts";

const MARKUP = "<img src=x onerror=alert(1)>";
const TRAFFIC = sampleTraffic(10);
const REPORT = {
  ...TRAFFIC,
  services: TRAFFIC.services?.map((each) => (each.name === "db.wiki" ? { ...each, group: MARKUP } : each)),
};

type Box = Readonly<Record<"x" | "y" | "width" | "height", number>>;

restAtFullLevel();

describe("the service map with 150 services", function () {
  this.timeout(TEST_LIMIT_MS);
  let cluster: PageCluster | undefined;
  let api: Api;
  let browser: TestBrowser;
  let page: Page;

  const measure = async (selector = ".map-canvas"): Promise<Box> => (await page.locator(selector).boundingBox()) as Box;
  const waitForCanvas = (isExpected: (box: Box) => boolean): Promise<Box> =>
    eventually(HANG_MS, () => measure(), isExpected);
  const waitForScroll = () =>
    eventually(
      HANG_MS,
      () => page.evaluate<number>("scrollY"),
      (y) => y > 0,
    );
  const open = async (width: number): Promise<void> => {
    await page.setViewportSize({ width, height: 900 });
    await page.goto(`http://127.0.0.1:${api.port}/ui/#/traffic`);
    await page.locator(".chart canvas").first().waitFor();
  };

  before(async function () {
    if (browserPath() === undefined && process.env["CI"] !== "true") skipBecause(this, "chromium is not installed");
    cluster = new PageCluster({ nodes: 2, tasks: 2, vips: 1 });
    const log = createJsonLog(
      "api",
      "error",
      () => new Date(),
      () => {},
    );
    const options = { extensions: FEATURES, access: ANYONE, address: "127.0.0.1", port: 0, clock: systemClock, log };
    api = await startApi({ ...options, state: cluster.state });
    browser = await openBrowser();
    await browser.context.route(/\/v1\/traffic\?.*limit=1000/, (route) => route.fulfill({ json: REPORT }));
  });
  beforeEach(async () => {
    page = await browser.context.newPage();
  });
  afterEach(() => page.close());
  after(async () => {
    await browser?.close();
    await api?.stop();
    await cluster?.stop();
  });

  it("draws every arrow, labels only problems, and selects a group", async () => {
    await open(1280);
    await page.getByText("150 services, 291 arrows, 4 with failures, 1 denied").waitFor();
    expect(await page.locator("path.arrow").count()).to.equal(291);
    expect(await page.locator(".arrow-label").allInnerTexts()).to.have.members([
      "8% failed",
      "100% failed",
      "100% failed",
      "24 denied",
      "75% failed",
    ]);
    for (const name of ["24 denied by shop-api", "shop-api"])
      expect(await page.getByRole("link", { name, exact: true }).getAttribute("href")).to.equal("#/policies/shop-api");
    expect(await page.locator(".chart", { hasText: "Failures per minute" }).innerText()).not.to.include("denied");
    await page.locator(".map-group").getByRole("link", { name: MARKUP }).click();
    await page.getByText("6 services, 5 of 291 arrows").waitFor();
    expect(await page.locator("main img").count()).to.equal(0);
  });

  it("pans and zooms with the mouse and the keyboard, and lets the wheel scroll the page", async () => {
    await open(1280);
    const fitted = await measure();
    const card = await measure('.card[title^="api.mail"]');
    const [x, y] = [card.x + card.width / 2, card.y + card.height / 2];
    await page.mouse.move(x, y);
    await page.keyboard.down("Control");
    await page.mouse.wheel(0, -100);
    await page.keyboard.up("Control");
    const zoomed = await waitForCanvas(({ width }) => width > 1.3 * fitted.width);
    await page.mouse.down();
    await page.mouse.move(x - 60, y, { steps: 3 });
    await page.mouse.up();
    await waitForCanvas((box) => Math.abs(box.x - (zoomed.x - 60)) < 1);
    expect(page.url()).to.match(/#\/traffic$/);
    await page.locator(".map-frame").press("ArrowLeft");
    await waitForCanvas((box) => Math.abs(box.x - (zoomed.x + 20)) < 1);
    await page.getByRole("button", { name: "Fit" }).click();
    await waitForCanvas(({ width }) => width === fitted.width);
    await page.mouse.move(x, y);
    await page.mouse.wheel(0, 200);
    await waitForScroll();
    expect((await measure()).width).to.equal(fitted.width);
  });

  it("zooms with two fingers on a phone, and scrolls the page with one", async () => {
    const session = await browser.context.newCDPSession(page);
    await session.send("Emulation.setTouchEmulationEnabled", { enabled: true, maxTouchPoints: 2 });
    const swipe = async (locate: (step: number) => { x: number; y: number }[]): Promise<void> => {
      for (let step = 0; step <= 5; step++)
        await session.send("Input.dispatchTouchEvent", {
          type: step === 0 ? "touchStart" : "touchMove",
          touchPoints: locate(step),
        });
      await session.send("Input.dispatchTouchEvent", { type: "touchEnd", touchPoints: [] });
    };
    await open(390);
    const [before, y] = [await measure(), (await measure(".map-frame")).y + 200];
    await swipe((step) => [-1, 1].map((side) => ({ x: 195, y: y + side * (50 + 10 * step) })));
    await waitForCanvas(({ width }) => width > 1.5 * before.width);
    expect(await page.evaluate("[scrollY, document.documentElement.scrollWidth]")).to.deep.equal([0, 390]);
    await swipe((step) => [{ x: 195, y: y - 30 * step }]);
    await waitForScroll();
  });

  it("starts at the clients on a phone", async () => {
    await open(390);
    const [card, frame] = [await measure(".card.visitors"), await measure(".map-frame")];
    expect([card.x - frame.x, frame.x + frame.width - card.x - card.width].map(Math.sign)).to.deep.equal([1, 1]);
    expect([card.y - frame.y, frame.y + frame.height - card.y - card.height].map(Math.sign)).to.deep.equal([1, 1]);
  });

  it("pans to a card that receives the keyboard focus", async () => {
    await open(390);
    await page.locator(".map-frame").press("Tab");
    const far = '.card[title^="index.wiki"]';
    await page.locator(far).focus();
    const isInFrame = async () => {
      const [card, frame] = [await measure(far), await measure(".map-frame")];
      return card.x >= frame.x && card.x + card.width <= frame.x + frame.width;
    };
    await eventually(HANG_MS, isInFrame, Boolean);
  });

  it("is accessible in both themes", async () => {
    await open(1280);
    await page.evaluate(AXE);
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      const run = 'axe.run(".map").then(({ violations }) => violations.map(({ id, nodes }) => id + nodes[0].html))';
      expect(await page.evaluate(run), colorScheme).to.deep.equal([]);
    }
  });
});
