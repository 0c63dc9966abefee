import { expect } from "chai";
import { MarathonApi } from "../../../../l7lb/marathon-lb/marathon-api.ts";
import { messageOf } from "../../../../lib/error.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

/** Follows `redirects`, and returns the URLs that received the credentials or else the error message. */
async function follow(urls: readonly string[], redirects: Readonly<Record<string, string>>, leader = "leader:8080") {
  const authorized: string[] = [];
  const api = new MarathonApi({
    urls,
    clock: fakeClock(),
    credentials: { authorization: async () => "Basic c2VjcmV0", remedy: "log in" },
    async get(url, { authorization }) {
      const { origin, pathname } = new URL(url);
      const to = pathname === "/v2/apps" ? redirects[origin] : undefined;
      if (authorization !== undefined && pathname === "/v2/apps") authorized.push(origin);
      const status = to === undefined ? (authorization === undefined ? 401 : 200) : 302;
      return { status, header: () => `${to}/v2/apps`, body: new Blob([JSON.stringify({ leader })]).stream() };
    },
  });
  const error = await api.readJson("/v2/apps").then(() => undefined, messageOf);
  return { authorized, error };
}

describe("a redirect from Marathon", () => {
  const ONE = "http://one:8080";

  for (const target of ["http://two:8080", "http://leader:8080", "https://one:8443"]) {
    it(`to ${target} carries the credentials`, async () => {
      const result = await follow([ONE, "http://two:8080"], { [ONE]: target });
      expect(result).to.deep.equal({ authorized: [ONE, target], error: undefined });
    });
  }

  for (const target of ["http://other:8080", "http://one:9999", "http://leader:9999"]) {
    it(`to ${target} carries no credentials`, async () => {
      const { authorized, error } = await follow([ONE], { [ONE]: target });
      expect(authorized).to.deep.equal([ONE]);
      expect(error).to.contain(`if you trust ${target}, add it`);
    });
  }

  it("does not regain trust after an untrusted server", async () => {
    const { authorized } = await follow([ONE], { [ONE]: "http://other", "http://other": "https://other" });
    expect(authorized).to.deep.equal([ONE]);
  });

  it("is not followed from HTTPS to HTTP, even to the leader", async () => {
    const { authorized, error } = await follow(["https://one"], { "https://one": "http://leader:8080" });
    expect(authorized).to.deep.equal(["https://one"]);
    expect(error).to.contain("redirect from HTTPS to http://leader:8080");
  });

  it("is not followed forever", async () => {
    expect((await follow([ONE], { [ONE]: ONE })).error).to.contain("status 302");
  });
});

describe("failover between Marathon URLs", () => {
  /** `delayOf` returns the time until a response's headers. Infinity means that the packets are dropped. */
  function create(delayOf: (host: string, path: string) => number) {
    const clock = fakeClock();
    const signals = new Map<string, AbortSignal>();
    const api = new MarathonApi({
      urls: ["http://one", "http://two", "http://three"],
      clock,
      credentials: { authorization: async () => undefined, remedy: "log in" },
      get: (url, _, signal) =>
        new Promise((resolve, reject) => {
          const { host, pathname } = new URL(url);
          const delayMs = delayOf(host, pathname);
          signals.set(`${host}${pathname}`, signal);
          signal.addEventListener("abort", () => reject(signal.reason));
          if (delayMs === Number.POSITIVE_INFINITY) return;
          const status = pathname === "/v2/pods" ? 404 : 200;
          clock.schedule(delayMs, () => resolve({ status, header: () => undefined, body: bodyOf(`"${host}"`) }));
        }),
    });
    /** Returns the host that responded or else "error", and the duration in whole seconds. */
    async function read(path = "/v2/apps"): Promise<[unknown, number]> {
      const startedAt = clock.monotonic();
      let result: unknown;
      void api.readJson(path).then(
        (host) => (result = host),
        () => (result = "error"),
      );
      for (let step = 0; result === undefined && step < 400; step++) {
        await clock.advance(100);
        await new Promise(setImmediate);
      }
      return [result, Math.floor((clock.monotonic() - startedAt) / 1000)];
    }
    return { api, read, signals };
  }

  async function* bodyOf(text: string): AsyncGenerator<Uint8Array> {
    yield new TextEncoder().encode(text);
  }

  it("skips all URLs that drop packets after 3 seconds, and does not return to them", async () => {
    const { read } = create((host) => (host === "three" ? 10 : Number.POSITIVE_INFINITY));
    expect(await read()).to.deep.equal(["three", 3]);
    expect((await read("/v2/pods"))[0]).to.equal("error");
    expect(await read()).to.deep.equal(["three", 0]);
  });

  it("ends the event stream of a URL that starts to drop packets", async () => {
    let isDown = false;
    const { api, read, signals } = create((host) => (isDown && host === "one" ? Number.POSITIVE_INFINITY : 10));
    void api.openStream("/v2/events", new AbortController().signal);
    expect(await read()).to.deep.equal(["one", 0]);
    expect([...signals.keys()]).to.deep.equal(["one/v2/events", "one/v2/apps"]);
    isDown = true;
    expect(await read()).to.deep.equal(["two", 3]);
    expect(signals.get("one/v2/events")?.aborted).to.equal(true);
  });

  it("waits for a slow application list", async () => {
    expect(await create((_, path) => (path === "/ping" ? 10 : 30_000)).read()).to.deep.equal(["one", 30]);
  });

  it("waits for an overloaded Marathon if no other URL responds", async () => {
    const { read } = create((host) => (host === "one" ? 20_000 : Number.POSITIVE_INFINITY));
    expect(await read()).to.deep.equal(["one", 20]);
  });
});
