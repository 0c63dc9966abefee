import { expect } from "chai";
import { Marathon, type MarathonResponse } from "../../../../l7lb/marathon-lb/marathon.ts";
import type { Log } from "../../../../lib/log.ts";
import { type FakeClock, fakeClock } from "../../../support/fake-clock.ts";

const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {} };
const SHOP = { framework: "marathon", id: "/shop" };
const app = (port: number) => ({ id: "/shop", portDefinitions: [{ port }], labels: { HAPROXY_GROUP: "external" } });

/** A fake Marathon. The test controls each URL's response, including failures. */
class Fake {
  readonly requested: string[] = [];
  readonly streams: ((text: string | undefined) => void)[] = [];
  port = 10_001;
  answer: (url: string) => Partial<MarathonResponse> | undefined = () => undefined;

  get = async (url: string, _: string, signal: AbortSignal): Promise<MarathonResponse> => {
    const { pathname, host } = new URL(url);
    this.requested.push(`${host}${pathname}`);
    const special = this.answer(url);
    const header = () => undefined;
    if (special !== undefined) return { status: 200, header, body: bodyOf(""), ...special };
    if (pathname === "/v2/events") return { status: 200, header, body: this.#events(signal) };
    const json = pathname === "/v2/info" ? { name: "marathon" } : { apps: [app(this.port)] };
    return { status: 200, header, body: bodyOf(JSON.stringify(json)) };
  };

  async *#events(signal: AbortSignal): AsyncGenerator<Uint8Array> {
    for (;;) {
      const text = await new Promise<string | undefined>((notify) => {
        this.streams.push(notify);
        signal.addEventListener("abort", () => notify(undefined));
      });
      if (text === undefined) return;
      yield new TextEncoder().encode(text);
    }
  }

  /** Sends text on the latest event stream, or disconnects it if the text is undefined. */
  send(text: string | undefined): void {
    this.streams.at(-1)?.(text);
  }

  count(path: string): number {
    return this.requested.filter((each) => each.endsWith(path)).length;
  }
}

async function* bodyOf(text: string): AsyncGenerator<Uint8Array> {
  yield new TextEncoder().encode(text);
}

function start(fake: Fake, clock: FakeClock, saved?: string) {
  const kept: string[] = [];
  let changes = 0;
  const marathon = new Marathon({
    urls: ["http://one:8080", "http://two:8080/"],
    get: fake.get,
    clock,
    random: () => 0.5,
    log: SILENT,
    saved: () => (saved === undefined ? undefined : new TextEncoder().encode(saved)),
    save: (text) => void kept.push(text),
    onChange: () => {
      changes += 1;
    },
  });
  return { marathon, kept, changes: () => changes };
}

describe("the Marathon client", () => {
  it("reads applications at startup and after a burst of events", async () => {
    const [fake, clock] = [new Fake(), fakeClock()];
    const { marathon, changes } = start(fake, clock);
    await clock.advance(1000);
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_001]);
    const before = fake.count("/v2/apps");
    fake.port = 10_002;
    for (let count = 0; count < 20; count++) {
      fake.send('event: api_post_event\r\ndata: {"eventType":"api_post_event"}\r\n\r\n');
      await clock.advance(1);
    }
    await clock.advance(1000);
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_002]);
    expect(fake.count("/v2/apps") - before).to.be.within(1, 3);
    expect(changes()).to.equal(2);
    await marathon.stop();
  });

  it("reads again after a stream disconnect, and periodically without events", async () => {
    const [fake, clock] = [new Fake(), fakeClock()];
    const { marathon } = start(fake, clock);
    await clock.advance(1000);
    fake.port = 10_003;
    fake.send(undefined);
    await clock.advance(5000);
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_003]);
    expect(fake.count("/v2/events")).to.equal(2);
    fake.port = 10_004;
    await clock.advance(60_000);
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_004]);
    await marathon.stop();
  });

  it("follows redirects to the leader and fails over to another URL", async () => {
    const [fake, clock] = [new Fake(), fakeClock()];
    const moved = { status: 302, header: () => "http://leader:8080/v2/apps" };
    fake.answer = (url) => {
      if (url.startsWith("http://one")) return { status: 503 };
      return url === "http://two:8080/v2/apps" ? moved : undefined;
    };
    const { marathon } = start(fake, clock);
    await clock.advance(100);
    expect(marathon.problem).to.match(/status 503/);
    await clock.advance(5000);
    expect(marathon.problem).to.equal(undefined);
    expect(fake.requested).to.include("leader:8080/v2/apps");
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_001]);
    await marathon.stop();
  });

  it("keeps the last definitions during an outage, even across a restart", async () => {
    const [fake, clock] = [new Fake(), fakeClock()];
    const first = start(fake, clock);
    await clock.advance(1000);
    fake.answer = () => ({ status: 401 });
    await clock.advance(120_000);
    expect(first.marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_001]);
    expect(first.marathon.problem).to.match(/mesos_token_file/);
    await first.marathon.stop();
    const { marathon } = start(fake, clock, first.kept.at(-1));
    expect(marathon.isKnown).to.equal(true);
    expect(marathon.definitionOf(SHOP)?.servicePorts).to.deep.equal([10_001]);
    await marathon.stop();
  });
});
